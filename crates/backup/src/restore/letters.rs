//! A dead letter (KIP-1191) names its record by an offset, which a restore can change. With the old offset,
//! `ottla topic redrive` would queue another task.

use std::cell::RefCell;
use std::collections::BTreeMap;

use admin::output::tell;
use anyhow::Result;
use records::Record;

use super::topics::Planned;
use crate::manifest::{Group, Manifest, Topic, records};
use crate::offset_map::OffsetMap;
use crate::store::Store;

pub(crate) const OFFSET_HEADER: &str = "__dlq.errors.offset";

pub(crate) fn has_letters(topic: &Topic) -> bool {
    let value = topic.configs.get("errors.deadletterqueue.group.enable");
    value.is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// Letters that the cluster has kept cannot be changed, and those that are not restored are missed.
pub(super) fn tell_of_old_letters(group: &Group, topics: &[Planned<'_>]) {
    let Some(name) = group.configs.get("errors.deadletterqueue.topic.name") else {
        return;
    };
    let is_read = |topic: &&Planned| group.offsets.iter().any(|it| it.topic == topic.source);
    let mut targets = topics.iter().filter(is_read).flat_map(|it| &it.targets);
    let is_restored = topics.iter().any(|it| it.source == name && !it.is_original);
    if !name.is_empty() && !is_restored && targets.any(|it| !it.saved.keeps_offsets()) {
        tell!(
            "the dead letters in {name} are not restored, and name the old offsets of their tasks; to redrive them, \
             restore that topic under another name with {}, and use the copy",
            admin::output::command!("--topic {}=NAME", name)
        );
    }
}

/// The topics whose records get new offsets, now or in another restore.
pub(crate) struct Origins<'a> {
    topics: BTreeMap<&'a str, &'a Topic>,
    maps: RefCell<BTreeMap<(String, usize), OffsetMap>>,
}

impl<'a> Origins<'a> {
    pub fn new(manifest: &'a Manifest, existing: &[client::Topic]) -> Origins<'a> {
        let mut topics = BTreeMap::from_iter(manifest.topics.iter().map(|it| (&**it.0, it.1)));
        for it in existing {
            if manifest.has(&it.name, &it.id.to_string()) {
                topics.remove(&*it.name);
            }
        }
        let maps = RefCell::default();
        Origins { topics, maps }
    }

    /// Gives the letter the new offset of its record, or -1 if the backup lacks that record.
    pub async fn translate(&self, store: &Store, letter: &mut Record) -> Result<()> {
        let Some((at, old)) = origin(letter) else {
            return Ok(());
        };
        let saved = (self.topics.get(&*at.0)).and_then(|it| it.partitions.get(at.1));
        let Some(saved) = saved.filter(|it| !it.keeps_offsets()) else {
            return Ok(());
        };
        if !self.maps.borrow().contains_key(&at) {
            let mut map = OffsetMap::default();
            for chunk in &saved.chunks {
                for (_, record) in records(chunk.load(store).await?) {
                    map.push(record.offset.0);
                }
            }
            self.maps.borrow_mut().insert(at.clone(), map);
        }
        let new = self.maps.borrow()[&at].of_record(old).unwrap_or(-1);
        if let Some(header) = letter
            .headers
            .iter_mut()
            .rfind(|it| it.key == OFFSET_HEADER)
        {
            header.value = Some(new.to_string().into());
        }
        Ok(())
    }
}

/// The broker adds its headers behind those of the record, so the last ones count.
fn origin(letter: &Record) -> Option<((String, usize), i64)> {
    let header = |key: &str| {
        let header = letter.headers.iter().rfind(|it| it.key == key)?;
        str::from_utf8(header.value.as_ref()?).ok()
    };
    let topic = header("__dlq.errors.topic")?.to_owned();
    let partition = header("__dlq.errors.partition")?.parse().ok()?;
    Some(((topic, partition), header(OFFSET_HEADER)?.parse().ok()?))
}
