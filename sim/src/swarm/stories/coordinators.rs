//! Stories about groups, transactions, share groups and logins.

use super::Story;

pub(super) const STORIES: &[Story] = &[];
