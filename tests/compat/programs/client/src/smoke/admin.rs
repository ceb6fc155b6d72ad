//! Checks of the admin client.

use std::collections::BTreeMap;
use std::time::Duration;

use env_tokio::TokioEnv;
use ottla_client::admin::{ConfigChange, NewTopic, Resource, TopicRef};
use ottla_client::{Admin, ClientOptions, Error, Isolation, OffsetSpec, Outcome};
use protocol::Str;
use types::{ErrorCode, Offset, TimestampMs};

use crate::{Checked, PARTITIONS, Smoke, text};

impl Smoke {
    pub async fn versions(&mut self) -> Checked {
        let versions = self.admin().api_versions().await.map_err(text)?;
        ensure!(versions.ranges().count() > 20, "only {:?}", versions);
        Ok(format!(
            "{} APIs, features {:?}",
            versions.ranges().count(),
            versions.features()
        ))
    }

    pub async fn unreachable(&mut self) -> Checked {
        let options = ClientOptions::new("127.0.0.1:1").unwrap();
        let options = options.timeout(Duration::from_millis(300));
        let error = Admin::new(&self.env, options)
            .list_topics()
            .await
            .unwrap_err();
        ensure!(matches!(error, Error::Io { sent: false, .. }), "{error:?}");
        ensure!(error.outcome() == Outcome::NotDone, "{error:?}");
        Ok(text(error))
    }

    pub async fn create_topic(&mut self) -> Checked {
        let mut admin = self.admin();
        let topic = NewTopic::new(self.topic.clone())
            .partitions(PARTITIONS)
            .replication_factor(1)
            .config("retention.ms", "86400000");
        let dry = admin
            .create_topics(std::slice::from_ref(&topic), true)
            .await
            .map_err(text)?;
        dry[0].1.clone().map_err(text)?;
        let made = admin
            .create_topics(std::slice::from_ref(&topic), false)
            .await
            .map_err(text)?;
        let made = made[0].1.clone().map_err(text)?;
        let twice = admin.create_topics(&[topic], false).await.map_err(text)?;
        let error = twice[0].1.clone().unwrap_err();
        ensure!(
            error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS),
            "{error:?}"
        );
        let bad = admin
            .create_topics(&[NewTopic::new("a b")], false)
            .await
            .map_err(text)?;
        let code = bad[0].1.clone().unwrap_err().code();
        ensure!(code == Some(ErrorCode::INVALID_TOPIC_EXCEPTION), "{code:?}");
        let all = admin.list_topics().await.map_err(text)?;
        let listed = all
            .iter()
            .find(|t| t.name == self.topic)
            .ok_or("not listed")?;
        ensure!(listed.id == made.id, "ids differ");
        ensure!(listed.partitions.len() == PARTITIONS as usize, "{listed:?}");
        let missing = admin
            .describe_topics(&[Str::from("smoke-none")])
            .await
            .map_err(text)?;
        let code = missing[0].1.clone().unwrap_err().code();
        ensure!(
            code == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            "{code:?}"
        );
        Ok(format!("{} {}", self.topic.as_str(), made.id))
    }

    pub async fn describe_cluster(&mut self) -> Checked {
        let cluster = self.admin().describe_cluster(false).await.map_err(text)?;
        ensure!(!cluster.brokers.is_empty(), "no brokers");
        Ok(format!("{cluster:?}"))
    }

    pub async fn configs(&mut self) -> Checked {
        let mut admin = self.admin();
        let resource = Resource::topic(self.topic.clone());
        let changes = vec![
            (
                "cleanup.policy".to_owned(),
                ConfigChange::Append("compact".to_owned()),
            ),
            (
                "segment.bytes".to_owned(),
                ConfigChange::Set("2097152".to_owned()),
            ),
        ];
        let altered = admin
            .alter_configs(&[(resource.clone(), changes)], false)
            .await;
        altered.map_err(text)?[0].1.clone().map_err(text)?;
        let back = vec![
            (
                "cleanup.policy".to_owned(),
                ConfigChange::Subtract("compact".to_owned()),
            ),
            ("segment.bytes".to_owned(), ConfigChange::Delete),
        ];
        let value = async |admin: &mut Admin<TokioEnv>, key: &str| {
            let keys = [Str::from(key)];
            let resources = std::slice::from_ref(&resource);
            let described = admin
                .describe_configs(resources, Some(&keys), true, true)
                .await;
            let entries = described.map_err(text)?.remove(0).1.map_err(text)?;
            let value = entries.first().and_then(|e| e.value.clone());
            Ok::<_, String>(value.map(String::from))
        };
        // It can take a moment until the broker has the change.
        for _ in 0..50 {
            if value(&mut admin, "segment.bytes").await? == Some("2097152".to_owned()) {
                break;
            }
            self.pause(20).await;
        }
        let segment = value(&mut admin, "segment.bytes").await?;
        ensure!(segment.as_deref() == Some("2097152"), "{segment:?}");
        let policy = value(&mut admin, "cleanup.policy").await?;
        ensure!(policy.as_deref() == Some("delete,compact"), "{policy:?}");
        let altered = admin
            .alter_configs(&[(resource.clone(), back)], false)
            .await;
        altered.map_err(text)?[0].1.clone().map_err(text)?;
        let bad = vec![(
            "no.such.config".to_owned(),
            ConfigChange::Set("1".to_owned()),
        )];
        let refused = admin.alter_configs(&[(resource.clone(), bad)], false).await;
        let error = refused.map_err(text)?[0].1.clone().unwrap_err();
        ensure!(error.code() == Some(ErrorCode::INVALID_CONFIG), "{error:?}");
        let broker = admin.describe_cluster(false).await.map_err(text)?.brokers[0]
            .0
            .id;
        let resources = [Resource::broker(broker)];
        let described = admin.describe_configs(&resources, None, true, false).await;
        let entries = described.map_err(text)?.remove(0).1.map_err(text)?;
        Ok(format!("broker {broker} has {} configs", entries.len()))
    }

    pub async fn list_offsets(&mut self) -> Checked {
        let mut admin = self.admin();
        let places = self.places(OffsetSpec::MaxTimestamp);
        let found = admin.list_offsets(places, Isolation::ReadUncommitted).await;
        for (at, found) in &found {
            let found = found.clone().map_err(text)?;
            ensure!(found.timestamp.is_some(), "{at}: {found:?}");
        }
        let exact = OffsetSpec::Timestamp(TimestampMs(1_700_000_000_100));
        let places = BTreeMap::from([(self.at(0), exact)]);
        let found = admin.list_offsets(places, Isolation::ReadCommitted).await;
        let found = found[&self.at(0)].clone().map_err(text)?;
        // The first record has a later timestamp.
        ensure!(found.offset == Some(Offset(0)), "{found:?}");
        let missing = BTreeMap::from([(self.at(99), OffsetSpec::Latest)]);
        let options = self.options.clone().timeout(Duration::from_millis(300));
        let mut hasty = Admin::new(&self.env, options);
        let found = hasty
            .list_offsets(missing, Isolation::ReadUncommitted)
            .await;
        let error = found[&self.at(99)].clone().unwrap_err();
        ensure!(
            error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            "{error:?}"
        );
        Ok(text(error))
    }

    pub async fn producers(&mut self) -> Checked {
        let found = self.admin().describe_producers([self.at(0)]).await;
        let producers = found[&self.at(0)].clone().map_err(text)?;
        ensure!(!producers.is_empty(), "none");
        Ok(format!("{} producers", producers.len()))
    }

    pub async fn log_dirs(&mut self) -> Checked {
        let dirs = self
            .admin()
            .describe_log_dirs(&[], None)
            .await
            .map_err(text)?;
        let mut bytes = 0;
        for dirs in dirs.into_values() {
            for dir in dirs.map_err(text)? {
                let ours = dir.topics.iter().filter(|t| t.name == self.topic);
                bytes += ours
                    .flat_map(|t| &t.partitions)
                    .map(|p| p.partition_size)
                    .sum::<i64>();
            }
        }
        ensure!(bytes > 0, "no bytes");
        Ok(format!("{bytes} bytes"))
    }

    pub async fn delete_records(&mut self) -> Checked {
        let mut admin = self.admin();
        let before = BTreeMap::from([(self.at(0), Some(Offset(10))), (self.at(1), None)]);
        let deleted = admin.delete_records(before).await;
        let first = deleted[&self.at(0)].clone().map_err(text)?;
        ensure!(first == Offset(10), "{first}");
        let first = deleted[&self.at(1)].clone().map_err(text)?;
        ensure!(first.0 == self.end(1).await?, "{first}");
        let places = self.places(OffsetSpec::Earliest);
        let found = admin.list_offsets(places, Isolation::ReadUncommitted).await;
        let found = found[&self.at(0)].clone().map_err(text)?;
        ensure!(found.offset == Some(Offset(10)), "{found:?}");
        Ok(String::new())
    }

    pub async fn create_partitions(&mut self) -> Checked {
        let mut admin = self.admin();
        let topic = self.topic.clone();
        admin
            .create_partitions(&topic, 5, &[], false)
            .await
            .map_err(text)?;
        let error = admin
            .create_partitions(&topic, 2, &[], false)
            .await
            .unwrap_err();
        ensure!(
            error.code() == Some(ErrorCode::INVALID_PARTITIONS),
            "{error:?}"
        );
        Ok(text(error))
    }

    pub async fn delete_topic(&mut self) -> Checked {
        let mut admin = self.admin();
        let described = admin
            .describe_topics(std::slice::from_ref(&self.topic))
            .await
            .map_err(text)?;
        let id = described[0].1.clone().map_err(text)?.id;
        let deleted = admin
            .delete_topics(&[TopicRef::Id(id)])
            .await
            .map_err(text)?;
        deleted[0].1.clone().map_err(text)?;
        let name = TopicRef::Name(self.topic.clone());
        let again = admin.delete_topics(&[name]).await.map_err(text)?;
        let error = again[0].1.clone().unwrap_err();
        ensure!(
            error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            "{error:?}"
        );
        Ok(String::new())
    }
}
