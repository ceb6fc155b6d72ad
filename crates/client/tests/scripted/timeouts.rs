//! If an operation times out, its error must contain the most useful reason.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use env::Connection;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{
    Admin, Cluster, Error, FoundOffset, Isolation, OffsetSpec, Outcome, TopicPartition, Topics,
};
use protocol::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::{ApiKey, ListOffsetsResponse, Str};
use types::ErrorCode;
use world::SimEnv;
use world::network::SimConnection;

use crate::broker::{answer, metadata, request, versions, with_broker};

const APIS: [(ApiKey, i16); 4] = [
    (ApiKey::INCREMENTAL_ALTER_CONFIGS, 1),
    (ApiKey::API_VERSIONS, 4),
    (ApiKey::METADATA, 9),
    (ApiKey::LIST_OFFSETS, 5),
];

/// Which requests the broker does not answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Silent {
    /// Metadata requests.
    Metadata,
    /// Metadata requests on a connection with an earlier offset request.
    MetadataLater,
    /// Offset requests after the first one on a connection.
    OffsetsLater,
}

/// A broker with one partition and a broken disk.
async fn broken_broker(socket: SimConnection, silent: Silent) {
    let (mut input, mut output) = socket.split();
    let mut asked_for_offsets = false;
    while let Some((header, _)) = request(&mut input).await {
        match header.api_key {
            ApiKey::API_VERSIONS => answer(&mut output, &header, &versions(&APIS)).await,
            ApiKey::METADATA => {
                let later = silent == Silent::MetadataLater && asked_for_offsets;
                if silent != Silent::Metadata && !later {
                    answer(&mut output, &header, &metadata("orders", 1)).await;
                }
            }
            _ => {
                if !(silent == Silent::OffsetsLater && asked_for_offsets) {
                    answer(&mut output, &header, &disk_error()).await;
                }
                asked_for_offsets = true;
            }
        }
    }
}

fn disk_error() -> ListOffsetsResponse {
    ListOffsetsResponse {
        topics: vec![ListOffsetsTopicResponse {
            name: Str::from("orders"),
            partitions: vec![ListOffsetsPartitionResponse {
                error_code: ErrorCode::KAFKA_STORAGE_ERROR.0,
                ..ListOffsetsPartitionResponse::default()
            }],
        }],
        ..ListOffsetsResponse::default()
    }
}

fn with_cluster<F, T>(silent: Silent, ask: impl FnOnce(Cluster<SimEnv>) -> F) -> T
where
    F: Future<Output = T> + Send + 'static,
    T: Send + 'static,
{
    with_broker(
        move |socket| broken_broker(socket, silent),
        |env, options| ask(Cluster::new(&env, options)),
    )
}

/// The error of a request for the end of the partition, with a timeout of one minute.
fn told_of_the_end(silent: Silent) -> Error {
    with_cluster(silent, async |mut cluster| {
        let at = TopicPartition::new("orders", 0);
        let deadline = cluster.now().after_ms(60_000);
        let places = BTreeMap::from([(at.clone(), OffsetSpec::Latest)]);
        let isolation = Isolation::ReadUncommitted;
        let mut found = cluster.list_offsets(places, isolation, deadline).await;
        let result: Result<FoundOffset, Error> = found.remove(&at).unwrap();
        assert!(cluster.now() <= deadline);
        result.unwrap_err()
    })
}

#[test]
fn the_brokers_reason_outlives_a_last_try_that_had_no_time() {
    let storage = Error::server(ErrorCode::KAFKA_STORAGE_ERROR);
    // The next try does not get metadata.
    assert_eq!(told_of_the_end(Silent::MetadataLater), storage);
    // The next try gets no response.
    assert_eq!(told_of_the_end(Silent::OffsetsLater), storage);
}

#[test]
fn a_cluster_that_says_nothing_is_not_one_without_the_topic() {
    let is_nothing_done = |e: &Error| matches!(e, Error::Timeout { sent: false, .. });
    let error = told_of_the_end(Silent::Metadata);
    assert!(is_nothing_done(&error), "{error:?}");
    // A metadata request changes nothing, so the outcome is certain.
    let error = with_cluster(Silent::Metadata, async |mut cluster| {
        let deadline = cluster.now().after_ms(50);
        cluster.refresh_until(Topics::All, deadline).await
    });
    assert!(is_nothing_done(&error.clone().unwrap_err()), "{error:?}");
}

/// The first try could arrive after the caller's next change, and undo it.
#[test]
fn a_change_of_settings_without_an_answer_is_not_repeated() {
    static CHANGES: AtomicUsize = AtomicUsize::new(0);
    let broker = async |socket: SimConnection| {
        let (mut input, mut output) = socket.split();
        while let Some((header, _)) = request(&mut input).await {
            match header.api_key {
                ApiKey::API_VERSIONS => answer(&mut output, &header, &versions(&APIS)).await,
                ApiKey::METADATA => answer(&mut output, &header, &metadata("orders", 1)).await,
                _ => _ = CHANGES.fetch_add(1, Ordering::Relaxed),
            }
        }
    };
    let result = with_broker(broker, async |env, mut options| {
        options.timeout = options.request_timeout * 5;
        let change = ("retention.ms".to_owned(), ConfigChange::Delete);
        let changes = [(Resource::topic("orders"), vec![change])];
        Admin::new(&env, options)
            .alter_configs(&changes, false)
            .await
    });
    assert_ne!(result.unwrap_err().outcome(), Outcome::NotDone);
    assert_eq!(CHANGES.load(Ordering::Relaxed), 1);
}
