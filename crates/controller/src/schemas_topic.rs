//! What clients may not do to `_schemas` while a broker runs the schema registry.
//!
//! Records name their schemas by id. A registry that has lost its topic gives the same ids to other schemas, and
//! readers then decode old records wrongly. The brokers guard Produce and DeleteRecords.

use metadata::{ConfigResource, ResourceType};
use types::ErrorCode;

use crate::Controller;
use crate::alter_configs::Change;
use crate::error::Refused;

impl Controller {
    pub(crate) fn check_may_delete(&self, topic: &str) -> Result<(), Refused> {
        self.refuse_if_guarded(
            topic,
            "Without it, its ids would be given to other schemas. Delete schemas with `ottla schema delete`. \
             To give up all of them, first restart each broker without ottla.schemas.listener.",
        )
    }

    pub(crate) fn check_may_grow(&self, topic: &str) -> Result<(), Refused> {
        self.refuse_if_guarded(topic, "It must keep its one partition.")
    }

    pub(crate) fn check_keeps_schemas(
        &self,
        target: &ConfigResource,
        changes: &[Change],
    ) -> Result<(), Refused> {
        if target.resource_type != ResourceType::Topic || !self.image.guards(&target.name) {
            return Ok(());
        }
        let now = self.image.configs(target);
        let is = |value: Option<&protocol::Str>, wanted: &str| {
            value.is_some_and(|it| it.trim().eq_ignore_ascii_case(wanted))
        };
        for (key, value) in changes
            .iter()
            .filter(|(key, it)| now.get(key) != it.as_ref())
        {
            let kept = match key.as_str() {
                "cleanup.policy" => "compact",
                "remote.storage.enable" if is(now.get(key), "true") => "true",
                _ => continue,
            };
            if !is(value.as_ref(), kept) {
                let why = format!("It must have {key}={kept}, or schemas would be deleted.");
                return self.refuse_if_guarded(&target.name, &why);
            }
        }
        Ok(())
    }

    fn refuse_if_guarded(&self, topic: &str, why: &str) -> Result<(), Refused> {
        match self.image.guards(topic) {
            true => Err(Refused::new(
                ErrorCode::POLICY_VIOLATION,
                format!("The schema registry stores its schemas in {topic}. {why}"),
            )),
            false => Ok(()),
        }
    }
}
