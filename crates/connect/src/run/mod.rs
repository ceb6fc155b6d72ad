//! The background work of a worker.
//!
//! [`placement`] says which slots this worker has. [`supervisor`] runs the tasks of those slots, each with
//! [`source`] or [`sink`], and restarts them. [`publisher`] stores their [`progress`] as their status.

mod continuity;
pub(crate) mod dead_letters;
mod events;
pub(crate) mod notes;
mod placement;
pub(crate) mod progress;
pub(crate) mod publisher;
mod shared_topics;
pub(crate) mod sink;
pub(crate) mod source;
mod supervisor;
mod topics;

use std::sync::Arc;

use client::table::TableError;
use client::{ErrorCode, TransactionError};
use env::{Env, race, watch};
use futures_util::future::join;

use crate::Error;
use crate::worker::Shared;

/// Says when to end.
#[derive(Clone)]
pub(crate) struct Stop(watch::Receiver<bool>);

impl Stop {
    pub fn is_due(&self) -> bool {
        *self.0.borrow()
    }

    /// Also completes when nobody can ask for the end any more.
    pub async fn due(&self) {
        let _ = self.0.clone().wait_for(|it| *it).await;
    }
}

pub(crate) async fn until_stopped<E: Env>(shared: Arc<Shared<E>>, stop: watch::Receiver<bool>) {
    let (slots_sender, slots) = watch::channel(placement::Slots::default());
    // The worker leaves the group only when its tasks have ended.
    let (leave, is_leaving) = watch::channel(false);
    let tasks = async {
        let supervise = supervisor::run(&shared, slots.clone(), Stop(stop));
        race(supervise, publisher::run(&shared, slots.clone())).await;
        leave.send_replace(true);
    };
    join(
        tasks,
        placement::run(&shared, slots_sender, Stop(is_leaving)),
    )
    .await;
}

/// An error of the brokers, as the error of a task.
pub(crate) fn of_client(error: client::Error) -> Error {
    let needs_operator = matches!(
        error,
        client::Error::Denied { .. }
            | client::Error::Unsupported { .. }
            | client::Error::Invalid(_)
    ) || matches!(
        error.code(),
        Some(
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
                | ErrorCode::GROUP_AUTHORIZATION_FAILED
                | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                | ErrorCode::MESSAGE_TOO_LARGE
                | ErrorCode::RECORD_LIST_TOO_LARGE
                | ErrorCode::INVALID_RECORD
                | ErrorCode::INVALID_TIMESTAMP
                | ErrorCode::INVALID_CONFIG
                | ErrorCode::INVALID_PARTITIONS
                | ErrorCode::OFFSET_METADATA_TOO_LARGE
                | ErrorCode::POLICY_VIOLATION
        )
    );
    match needs_operator {
        true => Error::fatal(error),
        false => Error::retriable(error),
    }
}

pub(crate) fn of_transaction(error: TransactionError) -> Error {
    Error::new(of_client(error.cause().clone()).kind(), error)
}

pub(crate) fn of_table(error: TableError) -> Error {
    match error {
        TableError::NotDone(error) => of_client(error),
        TableError::Unknown(_) => Error::retriable(error),
        TableError::Unfit(why) => Error::fatal(why),
    }
}
