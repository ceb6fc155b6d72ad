//! The source of a link, as a cluster that has proved to be the right one.
//!
//! An address can come to mean another cluster. After a failover, it often means this one.

use std::time::Duration;

use bytes::Bytes;
use client::any_env::AnyEnv;
use client::{Admin, Error, Lane, Node, TopicPartition, Topics};
use env::{Env, Spawner};
use metadata::features::LINKS_VERSION;
use metadata::links::{Definition, Link};
use protocol::fetch_request::{FetchPartition, FetchTopic};
use protocol::{FetchRequest, Str};
use types::{Mono, Offset};

use crate::site::Site;

pub(crate) type Client = Admin<AnyEnv>;
pub(crate) type Connection = client::Connection<AnyEnv>;

/// The first version of Fetch that names topics by id (Kafka 3.1). A name could mean a new topic.
pub(crate) const FETCH_VERSION_MIN: i16 = 13;
/// The limit of each operation. Its caller tries again.
const TIMEOUT: Duration = Duration::from_secs(5);
/// After this time, the client file is read again, and another broker is asked.
const RENEWAL_MS: i64 = 60_000;

#[derive(Default)]
pub(crate) struct Source {
    client: Option<(Client, Mono)>,
    /// The address in the definition from which the client was made.
    address: Option<String>,
    /// The brokers of the last response. Those of the address can all be down.
    nodes: Vec<Node>,
}

impl Source {
    /// A client with new metadata of `topics`.
    pub async fn open(
        &mut self,
        site: &Site,
        link: &Link,
        topics: Topics<'_>,
    ) -> Result<&mut Client, String> {
        let fresh = self.client.take().filter(|(_, at)| {
            site.ms_since(*at) < RENEWAL_MS && self.address == link.definition.source
        });
        self.address.clone_from(&link.definition.source);
        let (mut client, made_at) = match fresh {
            Some(known) => known,
            None => {
                let (mut client, _) = dial(site, &link.name, &link.definition).await?;
                for node in &self.nodes {
                    (client.cluster().metadata_mut())
                        .set_node(node.id, &node.host, node.port, None);
                }
                (client, site.now())
            }
        };
        let found = identify(&mut client, topics).await?;
        if found != link.source_cluster_id {
            return Err(format!(
                "the address of the source belongs to the cluster {found}, but the link copies {}; correct the address",
                link.source_cluster_id
            ));
        }
        self.nodes = client.cluster().metadata().nodes().cloned().collect();
        Ok(&mut self.client.insert((client, made_at)).0)
    }

    /// The next response is to come from another broker, because this one may be cut off from its cluster.
    pub fn change_broker(&mut self) {
        if let Some((client, _)) = &mut self.client {
            client.cluster().change_broker();
        }
    }
}

/// A client that has not connected yet, and the notes about its settings.
pub(crate) async fn dial(
    site: &Site,
    name: &Str,
    definition: &Definition,
) -> Result<(Client, Vec<String>), String> {
    let (sources, link, address) = (
        site.sources.clone(),
        name.clone(),
        definition.source.clone(),
    );
    let read = move || sources.find(&link, address.as_deref());
    let (options, notes) = site.env.spawner().offload("link-source", read).await?;
    let client_id = format!("ottla-link-{name}");
    let options = options.timeout(TIMEOUT).client_id(client_id);
    Ok((Admin::new(&site.env, options), notes))
}

/// Reads the metadata of `topics`, and returns the id of the cluster.
pub(crate) async fn identify(client: &mut Client, topics: Topics<'_>) -> Result<Str, String> {
    let cluster = client.cluster();
    let deadline = cluster.deadline();
    let connection = cluster.any(deadline).await.map_err(unreachable)?;
    if connection
        .version::<FetchRequest>(FETCH_VERSION_MIN, i16::MAX)
        .is_err()
    {
        return Err("the source is older than Kafka 3.1; move it with MirrorMaker 2".to_owned());
    }
    cluster
        .refresh(topics, deadline)
        .await
        .map_err(unreachable)?;
    let id = cluster.metadata().cluster_id.as_deref();
    id.map(Str::from)
        .ok_or_else(|| "the source has no cluster id".to_owned())
}

fn unreachable(error: Error) -> String {
    let next = match error {
        Error::Denied { .. } | Error::Protocol { .. } | Error::Closed { .. } => {
            "check the security settings in the link's client file"
        }
        Error::Unsupported { .. } => "name brokers of Kafka 3.1 or later, and no controllers",
        _ => "check that it runs, and its address",
    };
    format!("the source cannot be reached: {error}; {next}")
}

/// Words for an error of the source. `what` is the attempt, such as "list its ACLs".
pub(crate) fn failed(what: &str) -> impl Fn(Error) -> String {
    move |error| match is_forbidden(&error) {
        true => format!("the link may not {what} at the source; give its user that permission"),
        false if matches!(error, Error::Io { sent: false, .. }) => format!(
            "the link cannot {what} at the source: {error}; check that this broker runs, and that each node can reach the source's advertised.listeners"
        ),
        false => format!("the link cannot {what} at the source: {error}"),
    }
}

pub(crate) fn is_forbidden(error: &Error) -> bool {
    (error.code()).is_some_and(|it| it.name().ends_with("AUTHORIZATION_FAILED"))
}

/// How much the source knows of links: 0 for Kafka, and up to [`metadata::links::LEVEL`] for Ottla.
pub(crate) async fn level(client: &mut Client) -> Result<i16, String> {
    let versions = client
        .api_versions()
        .await
        .map_err(failed("connect to a broker"))?;
    Ok(versions.supported_level(LINKS_VERSION))
}

/// About `bytes` of the batches from `offset` on. The last can be cut off. The client must know the partition.
pub(crate) async fn read(
    client: &mut Client,
    at: &TopicPartition,
    offset: Offset,
    bytes: i32,
) -> client::Result<Bytes> {
    let cluster = client.cluster();
    let (deadline, (leader, epoch)) = (cluster.deadline(), cluster.metadata().leader(at)?);
    let partition = FetchPartition {
        partition: at.partition,
        current_leader_epoch: epoch,
        fetch_offset: offset.0,
        partition_max_bytes: bytes,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic_id: cluster
            .metadata()
            .topic(&at.topic)
            .map(|it| it.id)
            .unwrap_or_default(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = FetchRequest {
        max_bytes: bytes,
        topics: vec![topic],
        ..Default::default()
    };
    let connection = cluster.node(Lane::Main, leader, deadline).await?;
    let version = connection.version::<FetchRequest>(FETCH_VERSION_MIN, i16::MAX)?;
    let response = connection.send(&request, version)?.answer(deadline).await?;
    Error::check(response.error_code, None)?;
    let data = response
        .responses
        .into_iter()
        .flat_map(|it| it.partitions)
        .next()
        .unwrap_or_default();
    Error::check(data.error_code, None).map(|()| data.records.unwrap_or_default().into_bytes())
}

/// Where the log of a partition starts.
pub(crate) async fn start(client: &mut Client, at: &TopicPartition) -> client::Result<Offset> {
    let places = [(at.clone(), client::OffsetSpec::Earliest)].into();
    let found = client
        .list_offsets(places, client::Isolation::ReadUncommitted)
        .await;
    let start = found
        .into_values()
        .next()
        .transpose()?
        .and_then(|it| it.offset);
    start.ok_or_else(|| Error::server(types::ErrorCode::OFFSET_NOT_AVAILABLE))
}
