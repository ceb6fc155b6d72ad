//! What a decision about a partition needs to know of the brokers.

use std::collections::BTreeMap;

use metadata::Image;
use metadata::topic::DIRECTORY_UNASSIGNED;
use types::{BrokerId, Uuid};

/// Better candidates for a leader come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Status {
    Active,
    /// The broker replicates, but leads only if no other broker can.
    Drained,
    /// Also a broker that is not registered.
    Fenced,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Broker {
    pub epoch: i64,
    pub status: Status,
    /// The directories that work.
    pub log_dirs: Vec<Uuid>,
    /// Its logs may lack the newest records that an earlier process had synced.
    pub has_uncertain_ends: bool,
}

/// The registered brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Brokers(pub BTreeMap<BrokerId, Broker>);

impl Brokers {
    pub(crate) fn of(image: &Image) -> Brokers {
        let brokers = image.brokers().map(|it| {
            let status = match (it.is_active(), image.is_drained(it.id)) {
                (false, _) => Status::Fenced,
                (true, true) => Status::Drained,
                (true, false) => Status::Active,
            };
            let broker = Broker {
                epoch: it.epoch,
                status,
                log_dirs: it.log_dirs.clone(),
                has_uncertain_ends: it.has_uncertain_ends,
            };
            (it.id, broker)
        });
        Brokers(brokers.collect())
    }

    #[must_use]
    pub fn status(&self, id: BrokerId) -> Status {
        self.0.get(&id).map_or(Status::Fenced, |it| it.status)
    }

    pub(crate) fn is_fenced(&self, id: BrokerId) -> bool {
        self.status(id) == Status::Fenced
    }

    pub(crate) fn log_dirs(&self, id: BrokerId) -> &[Uuid] {
        self.0.get(&id).map_or(&[], |it| &it.log_dirs)
    }

    /// A broker with several directories chooses one itself and reports it later.
    pub(crate) fn directory_for_new(&self, id: BrokerId) -> Uuid {
        match self.log_dirs(id) {
            [only] => *only,
            _ => DIRECTORY_UNASSIGNED,
        }
    }
}
