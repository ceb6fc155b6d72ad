//! WriteTxnMarkers (key 27): a coordinator ends transactions, or an operator aborts a hanging one.

use env::Env;
use futures_util::future::join_all;
use protocol::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use super::Call;
use super::add_partitions_to_txn::PARTITION_BYTES;
use crate::answer::Reply;
use crate::transactions::markers;

pub(crate) async fn handle<E: Env>(
    mut call: Call<'_, E>,
    request: WriteTxnMarkersRequest,
) -> Reply {
    let topics = request.markers.iter().flat_map(|it| &it.topics);
    let count: usize = topics.map(|it| it.partition_indexes.len()).sum();
    call.reserve_answer(count * PARTITION_BYTES).await;
    let mut written = Vec::new();
    for marker in request.markers {
        written.push(markers::serve(call.context, marker).await);
    }
    call.to.later(async move {
        WriteTxnMarkersResponse {
            markers: join_all(written).await,
        }
    })
}
