//! Links. The controller stores what operators ask for, orders the steps of the nodes, and makes the switch.
//!
//! | Module | Contents |
//! |---|---|
//! | `alter` | OttlaAlterLink: the commands of operators |
//! | `notes` | OttlaNoteLink: the proposals of stewards and leaders |
//! | `topics` | creates copies, and keeps them in line with their sources |
//! | `rights` | follows ACLs, quotas and users, and lifts the lockouts of other clusters' links |
//! | `reverse` | makes copies of the topics of a former primary |
//! | `switch` | hands topics and groups over to this cluster |
//!
//! This file has what other requests may not do to a copy.

mod alter;
mod notes;
mod reverse;
mod rights;
mod switch;
mod topics;

use std::collections::BTreeMap;

use metadata::features::{LINKS_VERSION, supports};
use metadata::links::{LEVEL, Link, SEALED_BY};
use metadata::{ConfigResource, ResourceType};
use protocol::{FeatureLevelRecord, MetadataRecord, Str};
use types::ErrorCode;

pub(crate) use self::rights::keep_users;
use crate::Controller;
use crate::alter_configs::Change;
use crate::diskless::DISKLESS;
use crate::error::Refused;

const NOT_DISKLESS: &str = "A copy cannot be diskless. Set diskless.enable after its promotion.";

fn not_now(why: impl Into<String>) -> Refused {
    Refused::new(ErrorCode::POLICY_VIOLATION, why)
}

pub(crate) fn check_new_topic(settings: &BTreeMap<Str, Str>) -> Result<(), Refused> {
    match settings.get(SEALED_BY).filter(|it| !it.is_empty()) {
        Some(_) => crate::tiering::invalid(format!("A new topic cannot have {SEALED_BY}.")),
        None => Ok(()),
    }
}

impl Controller {
    /// The link that still copies this topic.
    fn link_copying(&self, topic: &str) -> Option<&Link> {
        let links = self.image.links();
        let linked = links.topic(self.image.topic(topic)?.id)?;
        links
            .get(linked.link)
            .filter(|_| !linked.phase.is_switched())
            .map(|it| &**it)
    }

    pub(crate) fn check_is_no_copy(&self, topic: &str) -> Result<(), Refused> {
        self.link_copying(topic).map_or(Ok(()), |link| {
            Err(not_now(format!(
                "The link {} copies {topic}. Change the topic at its source, or promote it first.",
                link.name
            )))
        })
    }

    /// Checks the changes of a client, and returns the records that must come before them.
    pub(crate) fn check_links_allow(
        &self,
        target: &ConfigResource,
        changes: &[Change],
    ) -> Result<Vec<MetadataRecord>, Refused> {
        let is_seal = |(key, value): &Change| {
            *key == SEALED_BY && value.as_ref().is_some_and(|it| !it.is_empty())
        };
        if target.resource_type == ResourceType::Group && changes.iter().any(is_seal) {
            // After a failback, the request of the other cluster's link can be late.
            if self.image.links().holds_group(&target.name) {
                return Err(not_now(format!(
                    "A link of this cluster holds the group {}, which runs at its source. Take it over from there.",
                    target.name
                )));
            }
            return Ok(Vec::from_iter(self.enable_links(LEVEL)?));
        }
        if target.resource_type != ResourceType::Topic {
            return Ok(Vec::new());
        }
        let (now, link) = (self.image.configs(target), self.link_copying(&target.name));
        let mut records = Vec::new();
        for change @ (key, _) in changes
            .iter()
            .filter(|(key, it)| now.get(key) != it.as_ref())
        {
            let seals = is_seal(change);
            match link {
                Some(_) if *key == DISKLESS => return Err(not_now(NOT_DISKLESS)),
                // Its link would go on to append, so the seal would promise too much.
                Some(_) if seals => self.check_is_no_copy(&target.name)?,
                Some(link) if link.definition.decides(key) => {
                    return Err(not_now(format!(
                        "The link {} decides {key} of this topic. Change it at the source, or for all \
                         copies with {}.",
                        link.name,
                        text::escape::command!(
                            "ottla link alter {} --topic-config {}=VALUE",
                            link.name,
                            key
                        )
                    )));
                }
                _ if seals => records.extend(self.enable_links(1)?),
                _ => {}
            }
        }
        Ok(records)
    }

    /// The record that keeps out nodes that do not know this level of links, unless the log has it.
    fn enable_links(&self, level: i16) -> Result<Option<MetadataRecord>, Refused> {
        if self.image.feature_level(LINKS_VERSION) >= level {
            return Ok(None);
        }
        let checked = match supports(self.features, LINKS_VERSION, level) {
            true => self.check_registered_nodes(LINKS_VERSION, level),
            false => Err("The active controller supports no version".to_owned()),
        };
        checked.map_err(|why| {
            let why = format!("Links need this version on each node. {why} of {LINKS_VERSION}.");
            Refused::new(ErrorCode::UNSUPPORTED_VERSION, why)
        })?;
        Ok(Some(MetadataRecord::from(FeatureLevelRecord {
            name: Str::from_static(LINKS_VERSION),
            feature_level: level,
        })))
    }
}
