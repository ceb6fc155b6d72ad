//! Reads and changes the settings of topics, brokers and groups.

use std::collections::BTreeMap;

use env::Env;
use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, Str};

use super::{Admin, ConfigEntry, controller_moved};
use crate::cluster::{Repeat, Topics};
use crate::{Error, Result};

/// Kinds of things that have settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    /// A topic.
    Topic = 2,
    /// A broker by its id, or all brokers by an empty name.
    Broker = 4,
    /// The log levels of a broker.
    BrokerLogger = 8,
    /// A client metrics subscription.
    ClientMetrics = 16,
    /// A consumer group.
    Group = 32,
}

/// Something that has settings.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    /// The kind.
    pub kind: ResourceKind,
    /// The name. Empty for the defaults of all resources of this kind.
    pub name: Str,
}

impl Resource {
    /// The topic with this name.
    #[must_use]
    pub fn topic(name: impl Into<Str>) -> Resource {
        Resource {
            kind: ResourceKind::Topic,
            name: name.into(),
        }
    }

    /// The broker with this id.
    #[must_use]
    pub fn broker(id: i32) -> Resource {
        Resource {
            kind: ResourceKind::Broker,
            name: Str::from(id.to_string()),
        }
    }

    /// The broker that must answer, or `None` if any broker can.
    fn node(&self) -> Option<i32> {
        match self.kind {
            ResourceKind::Broker | ResourceKind::BrokerLogger => self.name.parse().ok(),
            _ => None,
        }
    }
}

/// A change of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    /// Sets the value.
    Set(String),
    /// Returns to the default.
    Delete,
    /// Adds to a list.
    Append(String),
    /// Removes from a list.
    Subtract(String),
}

impl<E: Env> Admin<E> {
    /// The settings of resources: all, or those in `keys`.
    ///
    /// # Errors
    /// A broker that must answer does not. Errors of single resources are in the result.
    pub async fn describe_configs(
        &mut self,
        resources: &[Resource],
        keys: Option<&[Str]>,
        include_synonyms: bool,
        include_documentation: bool,
    ) -> Result<Vec<(Resource, Result<Vec<ConfigEntry>>)>> {
        let mut described = Vec::new();
        for (node, resources) in self.by_node(resources.iter().cloned()).await? {
            let build = |version| DescribeConfigsRequest {
                resources: resources
                    .iter()
                    .map(|resource| DescribeConfigsResource {
                        resource_type: resource.kind as i8,
                        resource_name: resource.name.clone(),
                        configuration_keys: keys.map(<[Str]>::to_vec),
                    })
                    .collect(),
                include_synonyms,
                include_documentation: include_documentation && version >= 3,
            };
            let check = |_: &protocol::DescribeConfigsResponse| Ok(());
            let answer = self.ask_node(node, Repeat::Always, build, check).await?;
            for result in answer.results {
                let asked = resources.iter().find(|r| {
                    r.kind as i8 == result.resource_type && r.name == result.resource_name
                });
                let Some(resource) = asked else { continue };
                let checked = Error::check(result.error_code, result.error_message.as_deref());
                described.push((resource.clone(), checked.map(|()| result.configs)));
            }
        }
        Ok(described)
    }

    /// Changes single settings (KIP-339). Others stay as they are.
    ///
    /// # Errors
    /// A broker that must answer does not. Errors of single resources are in the result.
    pub async fn alter_configs(
        &mut self,
        changes: &[(Resource, Vec<(String, ConfigChange)>)],
        validate_only: bool,
    ) -> Result<Vec<(Resource, Result<()>)>> {
        let mut altered = Vec::new();
        let resources = changes.iter().map(|(resource, _)| resource.clone());
        for (node, resources) in self.by_node(resources).await? {
            let wanted: Vec<AlterConfigsResource> = changes
                .iter()
                .filter(|(resource, _)| resources.contains(resource))
                .map(|(resource, changes)| AlterConfigsResource {
                    resource_type: resource.kind as i8,
                    resource_name: resource.name.clone(),
                    configs: changes.iter().map(alterable).collect(),
                })
                .collect();
            let build = |_| IncrementalAlterConfigsRequest {
                resources: wanted.clone(),
                validate_only,
            };
            // A try without an answer can still arrive, and undo the caller's next change.
            let repeat = Repeat::WhenNotDone;
            let check = |r: &protocol::IncrementalAlterConfigsResponse| {
                controller_moved(r.responses.iter().map(|t| t.error_code))
            };
            let answer = self.ask_node(node, repeat, build, check).await?;
            for result in answer.responses {
                let asked = resources.iter().find(|r| {
                    r.kind as i8 == result.resource_type && r.name == result.resource_name
                });
                let Some(resource) = asked else { continue };
                let checked = Error::check(result.error_code, result.error_message.as_deref());
                altered.push((resource.clone(), checked));
            }
        }
        Ok(altered)
    }

    /// Without a node, it asks any.
    async fn ask_node<R: protocol::Request>(
        &mut self,
        node: Option<i32>,
        repeat: Repeat,
        build: impl Fn(i16) -> R + Send + Sync,
        check: fn(&R::Response) -> Result<()>,
    ) -> Result<R::Response> {
        let (deadline, cluster) = (self.deadline(), &mut self.cluster);
        match node {
            Some(id) => cluster.call_node(id, repeat, deadline, build, check).await,
            None => cluster.call_any(repeat, deadline, build, check).await,
        }
    }

    /// Groups resources by the broker that must answer.
    async fn by_node(
        &mut self,
        resources: impl Iterator<Item = Resource>,
    ) -> Result<BTreeMap<Option<i32>, Vec<Resource>>> {
        let mut nodes: BTreeMap<Option<i32>, Vec<Resource>> = BTreeMap::new();
        for resource in resources {
            nodes.entry(resource.node()).or_default().push(resource);
        }
        let unknown =
            |id: &Option<i32>| id.is_some_and(|id| self.cluster.metadata().node(id).is_none());
        if nodes.keys().any(unknown) {
            let deadline = self.deadline();
            self.cluster.refresh_until(Topics::None, deadline).await?;
        }
        Ok(nodes)
    }
}

fn alterable((name, change): &(String, ConfigChange)) -> AlterableConfig {
    let (config_operation, value) = match change {
        ConfigChange::Set(value) => (0, Some(Str::from(value))),
        ConfigChange::Delete => (1, None),
        ConfigChange::Append(value) => (2, Some(Str::from(value))),
        ConfigChange::Subtract(value) => (3, Some(Str::from(value))),
    };
    AlterableConfig {
        name: Str::from(name),
        config_operation,
        value,
    }
}
