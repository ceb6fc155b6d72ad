//! Stories about compaction, truncation, and topics that come and go.

use super::Story;

pub(super) const STORIES: &[Story] = &[];
