//! Asks a broker for what it says about itself (`broker::monitor::findings`).

use std::collections::BTreeMap;

use client::Admin;
use client::admin::{ConfigEntry, Resource};
use env_tokio::TokioEnv;
use protocol::Str;
use serde::de::DeserializeOwned;

use super::if_answered;

/// An older version of Ottla, or Kafka, leaves out the keys that it does not know.
#[derive(Default)]
pub struct Findings(BTreeMap<Str, Str>);

impl Findings {
    /// `None` if the broker does not answer. The user needs the right DescribeConfigs on the cluster.
    pub async fn ask(
        admin: &mut Admin<TokioEnv>,
        node: i32,
        keys: &[&'static str],
    ) -> Option<client::Result<Findings>> {
        let broker = [Resource::broker(node)];
        let keys = Vec::from_iter(keys.iter().copied().map(Str::from_static));
        let described = if_answered(admin, async |admin| {
            admin
                .describe_configs(&broker, Some(&keys), false, false)
                .await
        });
        let (_, entries) = described.await?.pop()?;
        Some(entries.map(Findings::of))
    }

    pub(super) fn of(entries: Vec<ConfigEntry>) -> Findings {
        let values = entries.into_iter();
        Findings(values.filter_map(|it| Some((it.name, it.value?))).collect())
    }

    pub fn text(&self, key: &'static str) -> Option<&str> {
        self.0.get(&Str::from_static(key)).map(Str::as_str)
    }

    pub fn json<T: DeserializeOwned>(&self, key: &'static str) -> Option<T> {
        serde_json::from_str(self.text(key)?).ok()
    }
}
