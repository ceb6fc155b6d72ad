//! ListGroups: the groups of a partition.

use std::collections::BTreeSet;

use protocol::Str;
use protocol::list_groups_response::ListedGroup;
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::coordinator::{Found, GroupCoordinator, Soft};

/// ListGroups (key 16) for one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct ListGroups {
    /// Only groups in these states, in upper or lower case. Empty means all.
    pub states: Vec<Str>,
    /// Only groups of these types, in upper or lower case. Empty means all.
    pub types: Vec<Str>,
}

impl Ask<GroupCoordinator> for ListGroups {
    type Answer = Result<Vec<ListedGroup>, ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let groups = with.core.list_groups(with.soft, &self.states, &self.types);
        with.out.answer(to, Ok(groups));
    }
}

impl GroupRequest for ListGroups {
    fn refusal(
        &self,
    ) -> impl FnOnce(ErrorCode) -> Result<Vec<ListedGroup>, ErrorCode> + Send + use<> {
        Err
    }
}

impl GroupCoordinator {
    fn list_groups(&self, soft: &Soft, states: &[Str], types: &[Str]) -> Vec<ListedGroup> {
        let lower = |names: &[Str]| -> BTreeSet<String> {
            names
                .iter()
                .map(|name| name.trim().to_ascii_lowercase())
                .collect()
        };
        let (states, types) = (lower(states), lower(types));
        let passes = |filter: &BTreeSet<String>, name: &str| {
            filter.is_empty() || filter.contains(&name.to_ascii_lowercase())
        };
        let mut unlogged = BTreeSet::from_iter(soft.groups.keys().chain(self.pending.group_ids()));
        unlogged.retain(|id| !self.groups.contains_key(*id));
        let unlogged = unlogged
            .into_iter()
            .filter_map(|id| Some((id, self.find(soft, id)?)));
        let logged = self
            .groups
            .iter()
            .map(|(id, it)| (id, Self::find_stored(soft, id, it)));
        logged
            .chain(unlogged)
            .filter_map(|(group_id, found)| {
                let (group_type, state, protocol_type) = match found {
                    Found::Incremental(group) => (
                        group.type_name(),
                        group.state_name(&self.image),
                        Str::from_static(group.type_name()),
                    ),
                    Found::Classic(group) => (
                        "classic",
                        group.state().name(),
                        group.protocol_type().cloned().unwrap_or_default(),
                    ),
                };
                (passes(&types, group_type) && passes(&states, state)).then(|| ListedGroup {
                    group_id: group_id.clone(),
                    protocol_type,
                    group_state: Str::from_static(state),
                    group_type: Str::from_static(group_type),
                })
            })
            .collect()
    }
}
