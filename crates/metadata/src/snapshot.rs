//! Converts an image into records, for snapshots of the metadata log.

use protocol::{FeatureLevelRecord, MetadataRecord, ProducerIdsRecord, TopicRecord};

use crate::image::Image;

impl Image {
    /// The records that produce this image when they are applied to [`Image::new`]. They do not
    /// contain [`Image::cluster_id`] and [`Image::position`]; the name of a snapshot contains the
    /// position.
    pub fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        let features = self.features.iter().map(|(name, level)| {
            MetadataRecord::from(FeatureLevelRecord {
                name: name.clone(),
                feature_level: *level,
            })
        });
        let brokers = self.brokers().map(|broker| broker.to_record().into());
        // Settings come before topics, so that the settings of each topic are computed only once.
        let configs = self.configs.iter().flat_map(|(resource, configs)| {
            (configs.iter()).map(|(key, value)| resource.record(key.clone(), Some(value.clone())))
        });
        let topics = self.topics().flat_map(|topic| {
            let topic_record = TopicRecord {
                name: topic.name.clone(),
                topic_id: topic.id,
            };
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|(index, p)| p.to_record(topic.id, *index).into());
            std::iter::once(topic_record.into()).chain(partitions)
        });
        let producer_ids = (self.next_producer_id > 0).then(|| {
            MetadataRecord::from(ProducerIdsRecord {
                next_producer_id: self.next_producer_id,
                ..Default::default()
            })
        });
        features
            .chain(brokers)
            .chain(self.controllers().map(|it| it.to_record().into()))
            .chain(configs)
            .chain(topics)
            .chain(self.spaces().map(|it| it.to_record().into()))
            .chain(self.custody_record())
            .chain(self.heads().map(|(id, head)| head.to_record(id).into()))
            .chain(self.link_records())
            .chain(producer_ids)
            .chain(self.security.records())
            .chain(self.transaction.iter().flat_map(|open| open.records()))
    }
}
