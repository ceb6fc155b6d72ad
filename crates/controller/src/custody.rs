//! Stores the notes of the active controller about the bucket, and carries out the operator's commands
//! about it (OttlaAlterBucket, key 1005). `metadata::custody` has the rules.

use metadata::bucket::ADOPT;
use metadata::custody::{Command, Custody, Note};
use metadata::{ConfigResource, Image, ResourceType};
use protocol::{MetadataRecord, OttlaAlterBucketRequest, OttlaAlterBucketResponse, Str};
use types::Uuid;

use crate::Controller;
use crate::draft::Draft;
use crate::error::Refused;

impl Controller {
    pub(crate) fn note_custody(&self, note: &Note, draft: &mut Draft) {
        draft.extend(changed(&self.image, |it, _| it.take(*note)));
    }

    pub(crate) fn alter_bucket(
        &self,
        request: &OttlaAlterBucketRequest,
        draft: &mut Draft,
    ) -> OttlaAlterBucketResponse {
        let Some(command) = Command::of(request.action) else {
            let why = format!("The action {} is unknown.", request.action);
            let (error_code, error_message) = Refused::request(why).fields();
            return OttlaAlterBucketResponse {
                error_code,
                error_message,
                ..Default::default()
            };
        };
        draft.extend(changed(&self.image, |it, own| match command {
            Command::Flush => it.flushes_asked += 1,
            Command::Claim => it.claim(own),
        }));
        OttlaAlterBucketResponse {
            flushes_asked: draft.image().custody().flushes_asked,
            ..Default::default()
        }
    }

    /// The records that let an adoption try again. Only a change of [`ADOPT`] alone does that, because a tool that writes
    /// all settings again must end no doubt.
    pub(crate) fn adopt_again(
        &self,
        target: &ConfigResource,
        changes: &[(Str, Option<Str>)],
    ) -> Vec<MetadataRecord> {
        let all_brokers = ConfigResource::new(ResourceType::Broker, Str::new());
        match changes {
            [(key, _)] if **key == *ADOPT && *target == all_brokers => {
                changed(&self.image, |it, _| it.adopt_again())
            }
            _ => Vec::new(),
        }
    }
}

/// A cluster without a space has no custody.
fn changed(image: &Image, change: impl FnOnce(&mut Custody, Uuid)) -> Vec<MetadataRecord> {
    let Some(spaces) = image.spaces() else {
        return Vec::new();
    };
    let mut custody = image.custody().clone();
    change(&mut custody, spaces.own);
    image.custody_records(&custody)
}
