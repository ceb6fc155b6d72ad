//! Answers DescribeConfigs requests.

use std::collections::BTreeSet;

use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use protocol::{DescribeConfigsRequest, DescribeConfigsResponse, Str};
use types::ErrorCode;

use super::key::{ConfigKey, Update};
use super::resolve::{Configs, Source, Synonym, broker_key_of_group_key};
use super::resource::{ConfigResource, ResourceType};
use super::{
    MIN_INSYNC_REPLICAS, SAFE_MIN_ISR, SAFE_REPLICAS, STORED_SAFE_MIN_ISR, Scope, find, keys,
};
use crate::image::Image;
use crate::names;

/// The approximate memory limit of a response.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// About the size of one resource in a response, with synonyms.
const RESOURCE_BYTES: usize = 8 * 1024;
/// The error for all further resources.
const TOO_MANY: &str =
    "The response would be too large. Ask for fewer resources at a time, or without documentation.";

#[derive(Clone, Copy, Debug)]
struct Wanted {
    synonyms: bool,
    documentation: bool,
}

impl Image {
    /// About the memory that the response needs.
    #[must_use]
    pub fn described_bytes(&self, request: &DescribeConfigsRequest) -> usize {
        match request.resources.len() * RESOURCE_BYTES {
            bytes @ ..=BYTES_MAX => bytes,
            bytes => bytes.min(self.described_bytes_max(request)),
        }
    }

    /// Many short names would need a very large response. But each topic raises the limit, because
    /// tools ask for all of them in one request.
    fn described_bytes_max(&self, request: &DescribeConfigsRequest) -> usize {
        let topics =
            (request.resources.iter()).filter_map(|it| Some(self.topic(&it.resource_name)?.id));
        BYTES_MAX + BTreeSet::from_iter(topics).len() * RESOURCE_BYTES
    }

    /// The caller must check the authorisation.
    #[must_use]
    pub fn describe_configs(&self, request: &DescribeConfigsRequest) -> DescribeConfigsResponse {
        // Like Kafka, refuse the whole request if one type of resource is unknown.
        let known =
            |r: &DescribeConfigsResource| ResourceType::from_number(r.resource_type).is_some();
        let all_known = request.resources.iter().all(known);
        let wanted = Wanted {
            synonyms: request.include_synonyms,
            documentation: request.include_documentation,
        };
        let refused = |resource, why| {
            let code = ErrorCode::INVALID_REQUEST;
            failed(resource, code, Some(Str::from_static(why)))
        };
        let (mut bytes, bytes_max) = (0, self.described_bytes_max(request));
        let results = (request.resources.iter())
            .map(|resource| match all_known {
                false => refused(resource, ErrorCode::INVALID_REQUEST.message()),
                true if bytes > bytes_max => refused(resource, TOO_MANY),
                true => self.describe_resource(resource, wanted, &mut bytes),
            })
            .collect();
        DescribeConfigsResponse {
            throttle_time_ms: 0,
            results,
        }
    }

    fn describe_resource(
        &self,
        resource: &DescribeConfigsResource,
        wanted: Wanted,
        bytes: &mut usize,
    ) -> DescribeConfigsResult {
        let name = &resource.resource_name;
        let refused = |why: String| {
            let code = ErrorCode::INVALID_REQUEST;
            failed(resource, code, Some(Str::from(why)))
        };
        let mut configs = match ResourceType::from_number(resource.resource_type) {
            Some(ResourceType::Topic) => match names::check(name) {
                Err(why) => {
                    let code = ErrorCode::INVALID_TOPIC_EXCEPTION;
                    return failed(resource, code, Some(Str::from(why.to_string())));
                }
                Ok(()) if self.topic(name).is_none() => {
                    return failed(resource, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, None);
                }
                Ok(()) => {
                    let own = ConfigResource::new(ResourceType::Topic, name.clone());
                    let asked = resource.configuration_keys.as_deref().unwrap_or_default();
                    let replicas = self.topic(name).map_or(0, |it| it.replication_factor());
                    self.describe_topic(self.configs(&own), replicas, wanted, asked)
                }
            },
            Some(ResourceType::Broker) if name.is_empty() => self.describe_all_brokers(wanted),
            Some(ResourceType::Broker) => match name.parse::<i32>() {
                Ok(id) if id == self.node_id().0 => self.describe_this_broker(wanted),
                Ok(_) => {
                    return refused(format!(
                        "Unexpected broker id, expected {} or empty string, but received {name}",
                        self.node_id()
                    ));
                }
                Err(_) => {
                    return refused(format!("Broker id must be an integer, but it is: {name}"));
                }
            },
            Some(ResourceType::BrokerLogger) => match name.parse::<i32>() {
                _ if name.is_empty() => return refused("Broker id must not be empty".into()),
                // The process knows the log levels. The caller adds them.
                Ok(id) if id == self.node_id().0 => Vec::new(),
                Ok(_) => {
                    return refused(format!(
                        "Unexpected broker id, expected {} but received {name}",
                        self.node_id()
                    ));
                }
                Err(_) => {
                    return refused(format!("Broker id must be an integer, but it is: {name}"));
                }
            },
            Some(ResourceType::ClientMetrics) if name.is_empty() => {
                return refused("Client metrics subscription name must not be empty".into());
            }
            Some(ResourceType::ClientMetrics) => self.describe_own(
                Scope::ClientMetrics,
                ResourceType::ClientMetrics,
                resource,
                wanted,
            ),
            Some(ResourceType::Group) if name.is_empty() => {
                return refused("Group name must not be empty".into());
            }
            Some(ResourceType::Group) => {
                self.describe_own(Scope::Group, ResourceType::Group, resource, wanted)
            }
            None => return refused(ErrorCode::INVALID_REQUEST.message().to_owned()),
        };
        // Count all keys, because memory was allocated for them.
        *bytes += configs.iter().map(size).sum::<usize>();
        if let Some(asked) = resource
            .configuration_keys
            .as_ref()
            .filter(|keys| !keys.is_empty())
        {
            configs.retain(|config| asked.contains(&config.name));
        }
        DescribeConfigsResult {
            error_code: 0,
            error_message: Some(Str::new()),
            resource_type: resource.resource_type,
            resource_name: name.clone(),
            configs,
        }
    }

    /// The keys of a topic that are `asked`, or all. `own` are the settings of the topic itself.
    fn describe_topic(
        &self,
        own: &Configs,
        replicas: usize,
        wanted: Wanted,
        asked: &[Str],
    ) -> Vec<DescribeConfigsResourceResult> {
        let layers = self.layers();
        (keys(Scope::Topic).iter())
            .filter(|key| asked.is_empty() || asked.iter().any(|it| it == key.name))
            .filter(|key| key.is_listed || own.contains_key(key.name))
            .map(|key| {
                let mut value = layers.topic_text(own, key).map(|value| value.into_owned());
                let mut synonyms = layers.topic_synonyms(own, key);
                if key.name == MIN_INSYNC_REPLICAS && own.contains_key(key.name) {
                    show_safe_min_isr(&mut synonyms, replicas);
                    value = synonyms.first().map(|it| it.value.clone());
                }
                entry(key, value, false, synonyms, wanted)
            })
            .collect()
    }

    /// The settings in a CreateTopics response. `own` are the settings of the topic itself.
    #[must_use]
    pub fn describe_new_topic(
        &self,
        own: &Configs,
        replicas: usize,
    ) -> Vec<DescribeConfigsResourceResult> {
        self.describe_topic(
            own,
            replicas,
            Wanted {
                synonyms: false,
                documentation: false,
            },
            &[],
        )
    }

    fn describe_this_broker(&self, wanted: Wanted) -> Vec<DescribeConfigsResourceResult> {
        let layers = self.layers();
        let is_set = |name| {
            layers.of_broker().contains_key(name)
                || layers.of_all_brokers().contains_key(name)
                || layers.of_file().contains_key(name)
        };
        let mut out: Vec<_> = (keys(Scope::Broker).iter())
            .filter(|key| key.is_listed || is_set(key.name))
            .map(|key| {
                let value = layers.broker_text(key).map(|(value, _)| value.to_owned());
                let read_only = key.update == Update::ReadOnly;
                entry(
                    key,
                    value,
                    read_only,
                    layers.broker_synonyms(key.name),
                    wanted,
                )
            })
            .collect();
        let unknown = |name: &&str| find(Scope::Broker, name).is_none();
        let names = layers.of_file().keys().map(String::as_str);
        out.extend(names.filter(unknown).map(|name| {
            // An unknown key can contain a secret, so do not show its value.
            DescribeConfigsResourceResult {
                name: Str::from(name),
                value: None,
                read_only: true,
                config_source: Source::Static as i8,
                is_sensitive: true,
                synonyms: Vec::new(),
                config_type: 0,
                documentation: None,
            }
        }));
        out
    }

    /// The settings made at runtime for all brokers.
    fn describe_all_brokers(&self, wanted: Wanted) -> Vec<DescribeConfigsResourceResult> {
        let layers = self.layers();
        let set = layers.of_all_brokers();
        (keys(Scope::Broker).iter())
            .filter_map(|key| set.get(key.name).map(|value| (key, value)))
            .map(|(key, value)| {
                let synonym = Synonym {
                    name: key.name.to_owned(),
                    value: value.to_string(),
                    source: Source::AllBrokers,
                };
                let read_only = key.update == Update::ReadOnly;
                entry(
                    key,
                    Some(value.to_string()),
                    read_only,
                    vec![synonym],
                    wanted,
                )
            })
            .collect()
    }

    /// The keys of a group or a client metrics subscription. Those that Kafka does not list must be
    /// set, or asked for by name.
    fn describe_own(
        &self,
        scope: Scope,
        resource_type: ResourceType,
        resource: &DescribeConfigsResource,
        wanted: Wanted,
    ) -> Vec<DescribeConfigsResourceResult> {
        let (layers, name) = (self.layers(), &resource.resource_name);
        let named = resource.configuration_keys.iter().flatten();
        let is_named = |key: &str| named.clone().any(|it| it == key);
        let own = self.configs(&ConfigResource::new(resource_type, name.clone()));
        let source = match resource_type {
            ResourceType::Group => Source::Group,
            _ => Source::ClientMetrics,
        };
        (keys(scope).iter())
            .filter(|key| key.is_listed || own.contains_key(key.name) || is_named(key.name))
            .map(|key| {
                let mut synonyms = Vec::new();
                if let Some(value) = own.get(key.name) {
                    let (name, value) = (key.name.to_owned(), value.to_string());
                    synonyms.push(Synonym {
                        name,
                        value,
                        source,
                    });
                }
                if scope == Scope::Group {
                    match (broker_key_of_group_key(key.name), key.default) {
                        (Some(below), _) => synonyms.extend(layers.broker_synonyms(below.name)),
                        (None, Some(default)) if synonyms.is_empty() => synonyms.push(Synonym {
                            name: key.name.to_owned(),
                            value: default.to_owned(),
                            source: Source::Default,
                        }),
                        _ => {}
                    }
                }
                let first = synonyms.first().map(|synonym| synonym.value.clone());
                let value = first.or_else(|| key.default.map(str::to_owned));
                entry(key, value, false, synonyms, wanted)
            })
            .collect()
    }
}

/// Corrects the default of `min.insync.replicas`. The first of the `synonyms` is stored with the topic.
fn show_safe_min_isr(synonyms: &mut Vec<Synonym>, replicas: usize) {
    let is_default = synonyms[0].value == STORED_SAFE_MIN_ISR;
    if is_default {
        synonyms.retain(|it| it.source == Source::Default);
    }
    if let Some(default) = synonyms.last_mut()
        && (is_default || replicas >= SAFE_REPLICAS)
    {
        default.value = SAFE_MIN_ISR.to_string();
    }
}

fn entry(
    key: &ConfigKey,
    value: Option<String>,
    read_only: bool,
    synonyms: Vec<Synonym>,
    wanted: Wanted,
) -> DescribeConfigsResourceResult {
    let shown = |value: String| (!key.is_sensitive()).then(|| Str::from(value));
    DescribeConfigsResourceResult {
        name: Str::from_static(key.name),
        value: value.and_then(shown),
        read_only,
        config_source: synonyms
            .first()
            .map_or(Source::Default, |synonym| synonym.source) as i8,
        is_sensitive: key.is_sensitive(),
        synonyms: if wanted.synonyms {
            (synonyms.into_iter())
                .map(|synonym| DescribeConfigsSynonym {
                    name: Str::from(synonym.name),
                    value: shown(synonym.value),
                    source: synonym.source as i8,
                })
                .collect()
        } else {
            Vec::new()
        },
        config_type: key.kind.number(),
        documentation: wanted.documentation.then(|| Str::from(documentation(key))),
    }
}

/// The description of a key, with its status in Ottla.
#[must_use]
pub fn documentation(key: &ConfigKey) -> String {
    match key.status {
        super::Status::Implemented => key.doc.to_owned(),
        super::Status::Partly(why) => format!("{} Works in part: {why}", key.doc),
        super::Status::NoEffect(why) => format!("{} Has no effect: {why}", key.doc),
        super::Status::Refused(why) => {
            format!("{} Only the default is accepted: {why}", key.doc)
        }
    }
}

/// The approximate memory of an entry.
fn size(config: &DescribeConfigsResourceResult) -> usize {
    let text = |text: &Option<Str>| text.as_ref().map_or(0, |text| text.len());
    let synonyms = config.synonyms.iter().map(|synonym| {
        size_of::<DescribeConfigsSynonym>() + synonym.name.len() + text(&synonym.value)
    });
    size_of::<DescribeConfigsResourceResult>()
        + text(&config.value)
        + text(&config.documentation)
        + synonyms.sum::<usize>()
}

fn failed(
    resource: &DescribeConfigsResource,
    code: ErrorCode,
    message: Option<Str>,
) -> DescribeConfigsResult {
    DescribeConfigsResult {
        error_code: code.0,
        // Like Kafka, send an empty message instead of null.
        error_message: Some(message.unwrap_or_default()),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        configs: Vec::new(),
    }
}
