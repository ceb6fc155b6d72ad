//! Assigns producer ids from blocks that the controller allocates to this node.
//!
//! The controller writes a block to the metadata log before an id of it is used. The rest of a
//! block is lost at a restart. So no id is ever assigned twice.

use std::sync::Arc;

use env::{Env, watch};
use metadata::Image;
use protocol::AllocateProducerIdsRequest;
use tokio::sync::Mutex;
use types::{ErrorCode, ProducerId};

use crate::cluster::forward::ControllerHandle;

#[derive(Clone)]
pub(crate) struct ProducerIds<E: Env> {
    controller: ControllerHandle<E>,
    image: watch::Receiver<Arc<Image>>,
    // An async mutex, because the holder waits for the controller. The others wait for the new
    // block.
    block: Arc<Mutex<std::ops::Range<i64>>>,
}

impl<E: Env> ProducerIds<E> {
    /// It gets the first block when the first id is needed.
    pub fn new(controller: ControllerHandle<E>, image: watch::Receiver<Arc<Image>>) -> Self {
        ProducerIds {
            controller,
            image,
            block: Arc::new(Mutex::new(0..0)),
        }
    }

    /// A new id.
    ///
    /// # Errors
    /// The controller could not allocate a block.
    pub async fn next(&self) -> Result<ProducerId, ErrorCode> {
        let mut block = self.block.lock().await;
        // A link has moved the cluster to other ids, because its source has these, too.
        let unique_from = ProducerId::UNIQUE_FROM.0;
        let is_outdated =
            block.start < unique_from && self.image.borrow().next_producer_id() >= unique_from;
        if block.is_empty() || is_outdated {
            *block = self.allocate().await.map_err(|error| match error {
                ErrorCode::KAFKA_STORAGE_ERROR => error,
                // All clients try again after this error. Kafka uses it, too.
                _ => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            })?;
        }
        block
            .next()
            .map(ProducerId)
            .ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
    }

    /// Gets a block from the controller.
    async fn allocate(&self) -> Result<std::ops::Range<i64>, ErrorCode> {
        let image = self.image.borrow().clone();
        let request = AllocateProducerIdsRequest {
            broker_id: image.node_id().0,
            broker_epoch: image
                .broker(image.node_id())
                .map_or(-1, |broker| broker.epoch),
        };
        let response = self.controller.ask(request).await?;
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => {
                let start = response.producer_id_start;
                Ok(start..start + i64::from(response.producer_id_len))
            }
            error => Err(error),
        }
    }
}
