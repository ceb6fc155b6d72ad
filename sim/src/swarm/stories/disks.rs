//! Stories about crashes, damage and the recovery of one node.

use super::Story;

pub(super) const STORIES: &[Story] = &[];
