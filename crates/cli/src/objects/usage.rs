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
        /// Name of the topic, `(deleted)`, `(metadata)`, or `(diskless)` for the objects that diskless topics share.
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

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Metadata,
    Diskless,
    Topic(Uuid),
}

pub(super) fn run(args: &ShowUsage, output: Output) -> Result<Exit> {
    let settings = args.location.settings(&[])?;
    let rows = connect::run(None, async |env, _| {
        let bucket = open(&env, &settings)?;
        let (prefix, mut cursor) = (args.location.prefix(), Some(None));
        let mut sums: BTreeMap<(Uuid, Owner), (u64, u64)> = BTreeMap::new();
        let mut snapshots: BTreeMap<Uuid, Vec<_>> = BTreeMap::new();
        while let Some(page) = bucket
            .list_page(&prefix, &mut cursor)
            .await
            .map_err(failure)?
        {
            for object in page {
                let owner = match Key::parse(&object.key) {
                    Some(Key::Object(key)) => (key.id.space, Owner::Topic(key.partition.topic_id)),
                    Some(Key::Snapshot(key)) => {
                        snapshots.entry(key.space).or_default().push(key);
                        (key.space, Owner::Metadata)
                    }
                    Some(Key::Shared(id)) => (id.space, Owner::Diskless),
                    Some(Key::Offsets(key)) => (key.space, Owner::Metadata),
                    None => continue,
                };
                let (objects, bytes) = sums.entry(owner).or_default();
                (*objects, *bytes) = (*objects + 1, *bytes + object.size);
            }
        }
        let mut images = BTreeMap::new();
        for (space, mut keys) in snapshots {
            keys.sort_unstable();
            let newest = args.location.newest_sound(&bucket, &keys).await?;
            images.extend(newest.map(|(_, image)| (space, image)));
        }
        let rows = (sums.into_iter())
            .map(|((space, owner), sum)| row(space, images.get(&space), owner, sum));
        let mut rows = Vec::from_iter(rows);
        rows.sort_by(|a, b| (&a.space, &a.topic).cmp(&(&b.space, &b.topic)));
        Ok(rows)
    })?;
    output::list(output, &rows)?;
    Ok(Exit::Ok)
}

fn row(space: Uuid, image: Option<&Image>, owner: Owner, (objects, bytes): (u64, u64)) -> Usage {
    let (topic_id, otherwise) = match owner {
        Owner::Metadata => (None, "(metadata)"),
        Owner::Diskless => (None, "(diskless)"),
        // It can also be newer than the snapshot, by a minute.
        Owner::Topic(id) => (Some(id), "(deleted)"),
    };
    let topic = image
        .zip(topic_id)
        .and_then(|(image, id)| image.topic_by_id(id));
    Usage {
        space: key::hex(space),
        cluster_id: image.map(|it| it.cluster_id().to_string()),
        topic: topic.map_or(otherwise, |it| &it.name).to_owned(),
        topic_id: topic_id.map(|it| it.to_string()),
        objects,
        stored_bytes: Size(bytes),
        retained_bytes: topic.map(|it| Size(it.remote_bytes())),
    }
}
