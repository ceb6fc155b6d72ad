//! `ottla objects usage`

use std::collections::BTreeMap;

use admin::connect;
use admin::exit::Exit;
use admin::output::{self, Output, Size, rows};
use anyhow::Result;
use clap::Args;
use metadata::Image;
use tier::key::{self, Key};
use types::Uuid;

use super::{Location, failure, open};

/// Show how much of the bucket each cluster and topic takes.
///
/// STORED exceeds RETAINED by the indexes, and by deleted records that wait for a sweep. Objects that Ottla has not
/// written are left out.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla objects usage s3://acme-events/production
  ottla objects usage --config server.properties")]
pub(super) struct ShowUsage {
    #[command(flatten)]
    location: Location,
}

rows! {
    /// The objects of a topic in one space, or the snapshots of its metadata and offsets.
    struct Usage {
        /// The folder of one cluster. A restore, and a recovery of the quorum, each begin a new one.
        space: String => "SPACE",
        /// Id of the cluster.
        cluster_id: Option<String> => "CLUSTER",
        /// Name of the topic, `(metadata)`, or `(deleted)`.
        topic: String => "TOPIC",
        /// Id of the topic.
        topic_id: Option<String>,
        /// Number of objects.
        objects: u64 => "OBJECTS",
        /// Size of the objects.
        stored_bytes: Size => "STORED",
        /// Size of the topic's records in the newest metadata, with those in earlier spaces.
        retained_bytes: Option<Size> => "RETAINED",
    }
}

pub(super) fn run(args: &ShowUsage, output: Output) -> Result<Exit> {
    let settings = args.location.settings(&[])?;
    let rows = connect::run(None, async |env, _| {
        let bucket = open(&env, &settings)?;
        let (prefix, mut cursor) = (args.location.prefix(), Some(None));
        let mut sums: BTreeMap<(Uuid, Option<Uuid>), (u64, u64)> = BTreeMap::new();
        let mut newest = BTreeMap::new();
        while let Some(page) = bucket
            .list_page(&prefix, &mut cursor)
            .await
            .map_err(failure)?
        {
            for object in page {
                let owner = match Key::parse(&object.key) {
                    Some(Key::Object(key)) => (key.id.space, Some(key.partition.topic_id)),
                    Some(Key::Snapshot(key)) => {
                        let known = newest.entry(key.space).or_insert(key);
                        *known = key.max(*known);
                        (key.space, None)
                    }
                    Some(Key::Shared(id)) => (id.space, None),
                    Some(Key::Offsets(key)) => (key.space, None),
                    None => continue,
                };
                let (objects, bytes) = sums.entry(owner).or_default();
                (*objects, *bytes) = (*objects + 1, *bytes + object.size);
            }
        }
        let mut images = BTreeMap::new();
        for (space, key) in newest {
            images.insert(space, bucket.read_snapshot(key).await.map_err(failure)?);
        }
        let rows = (sums.into_iter())
            .map(|((space, topic), sum)| row(space, images.get(&space), topic, sum));
        let mut rows = Vec::from_iter(rows);
        rows.sort_by(|a, b| (&a.space, &a.topic).cmp(&(&b.space, &b.topic)));
        Ok(rows)
    })?;
    output::list(output, &rows)?;
    Ok(Exit::Ok)
}

fn row(
    space: Uuid,
    image: Option<&Image>,
    topic_id: Option<Uuid>,
    (objects, bytes): (u64, u64),
) -> Usage {
    let topic = image
        .zip(topic_id)
        .and_then(|(image, id)| image.topic_by_id(id));
    Usage {
        space: key::hex(space),
        cluster_id: image.map(|it| it.cluster_id().to_string()),
        topic: match (topic, topic_id) {
            (Some(topic), _) => topic.name.to_string(),
            // It can also be newer than the snapshot, by a minute.
            (None, Some(_)) => "(deleted)".to_owned(),
            (None, None) => "(metadata)".to_owned(),
        },
        topic_id: topic_id.map(|it| it.to_string()),
        objects,
        stored_bytes: Size(bytes),
        retained_bytes: topic.map(|it| Size(it.remote_bytes())),
    }
}
