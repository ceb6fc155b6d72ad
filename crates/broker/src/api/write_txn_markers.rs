//! WriteTxnMarkers (key 27): a coordinator ends transactions, or an operator aborts a hanging one.

use env::Env;
use futures_util::future::{FutureExt, join_all, ready};
use protocol::write_txn_markers_request::WritableTxnMarker;
use protocol::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use types::ErrorCode;

use super::Call;
use super::add_partitions_to_txn::PARTITION_BYTES;
use crate::coordinators::transactions::{markers, overrule};
use crate::guard::{Alter, ClusterAction, needs};
use crate::net::answer::Reply;

needs!(WriteTxnMarkersRequest: ClusterAction on Cluster, Alter on Cluster);

pub(crate) async fn handle<E: Env>(
    mut call: Call<'_, E>,
    request: WriteTxnMarkersRequest,
) -> Reply {
    let topics = request.markers.iter().flat_map(|it| &it.topics);
    let count: usize = topics.map(|it| it.partition_indexes.len()).sum();
    call.reserve_answer(count * PARTITION_BYTES).await;
    if !call.access.allows_cluster(ClusterAction)
        && let Err(error) = call.access.check_cluster(Alter)
    {
        let markers = request
            .markers
            .into_iter()
            .map(|it| refused(it, error))
            .collect();
        return call.to.now(&WriteTxnMarkersResponse { markers });
    }
    let (coordinators, mut written) = (&call.context.coordinators, Vec::new());
    for marker in request.markers {
        if call.peer.is_node && marker.transaction_version == overrule::FOR_COORDINATORS {
            let result = Box::pin(overrule::serve(coordinators, &marker)).await;
            written.push(ready(result).left_future());
            continue;
        }
        let mut overruled = Ok(false);
        if !call.peer.is_node {
            audit(&call, &marker);
            if overrule::is_abort_of_tool(&marker) {
                overruled = Box::pin(overrule::ask_all(coordinators, &marker)).await;
            }
        }
        written.push(match overruled {
            Ok(is_aborted) => (markers::serve(coordinators, marker).await)
                .map(move |result| if is_aborted { as_done(result) } else { result })
                .right_future(),
            Err(error) => ready(refused(marker, error)).left_future(),
        });
    }
    call.to.later(async move {
        WriteTxnMarkersResponse {
            markers: join_all(written).await,
        }
    })
}

/// The coordinator has aborted the transaction with a higher epoch, so the partitions refuse the operator's marker.
fn as_done(mut result: WritableTxnMarkerResult) -> WritableTxnMarkerResult {
    for it in result.topics.iter_mut().flat_map(|it| &mut it.partitions) {
        if it.error_code == ErrorCode::INVALID_PRODUCER_EPOCH.0 {
            it.error_code = ErrorCode::NONE.0;
        }
    }
    result
}

fn audit<E: Env>(call: &Call<'_, E>, marker: &WritableTxnMarker) {
    let verb = if marker.transaction_result {
        "commit"
    } else {
        "abort"
    };
    for it in &marker.topics {
        call.access.audit(format_args!(
            "{verb} the transaction of producer {} in {} {:?}",
            marker.producer_id, it.name, it.partition_indexes
        ));
    }
}

fn refused(marker: WritableTxnMarker, error: ErrorCode) -> WritableTxnMarkerResult {
    let partition = |partition_index| WritableTxnMarkerPartitionResult {
        partition_index,
        error_code: error.0,
    };
    let topics = marker
        .topics
        .into_iter()
        .map(|it| WritableTxnMarkerTopicResult {
            name: it.name,
            partitions: it.partition_indexes.into_iter().map(partition).collect(),
        });
    WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: topics.collect(),
    }
}
