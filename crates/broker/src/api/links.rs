//! OttlaAlterLink, OttlaDescribeLinks, OttlaApplyLink and OttlaInspectLink (keys 1000, 1001, 1003, 1004).

use env::Env;
use metadata::links::{Action, encode};
use protocol::ottla_describe_links_response::MetadataEntry;
use protocol::{
    MetadataRecord, OttlaAlterLinkRequest, OttlaAlterLinkResponse, OttlaApplyLinkRequest,
    OttlaDescribeLinksRequest, OttlaDescribeLinksResponse, OttlaInspectLinkRequest,
    OttlaInspectLinkResponse, TopicRecord,
};
use types::ErrorCode;

use super::Call;
use super::quorum::WithError;
use crate::guard::{Alter, ClusterAction, Describe, needs};
use crate::links::Preview;
use crate::net::answer::Reply;

needs!(OttlaAlterLinkRequest: only Alter on Cluster);
needs!(OttlaDescribeLinksRequest: Describe on Cluster, ClusterAction on Cluster);
needs!(OttlaApplyLinkRequest: only ClusterAction on Cluster);
needs!(OttlaInspectLinkRequest: Alter on Cluster, ClusterAction on Cluster);

/// The record and the report of a partition, as structs and as bytes.
const PARTITION_BYTES: usize = 512;

pub(crate) async fn alter<E: Env>(call: Call<'_, E>, mut request: OttlaAlterLinkRequest) -> Reply {
    let action = Action::try_from(request.action);
    if let (Ok(action), false) = (&action, request.validate_only) {
        let (name, items) = (&request.name, &request.items);
        call.access
            .audit(format_args!("{action:?} link {name:.256} {items:?}"));
    }
    let looked = look_at_source(&call, &request).await;
    let looked = looked.map_err(|why| (ErrorCode::INVALID_REQUEST, why));
    let preview = match looked.and_then(|it| match it.refusal {
        Some(why) => Err((ErrorCode::POLICY_VIOLATION, why)),
        None => Ok(it),
    }) {
        Ok(found) => found,
        Err((error, why)) => {
            return call.to.now(&OttlaAlterLinkResponse {
                error_message: Some(why.into()),
                ..WithError::with_error(error)
            });
        }
    };
    request.source_cluster_id = preview.source_cluster_id;
    let decided = call.forward(Ok(request)).await;
    call.to.now(&OttlaAlterLinkResponse {
        topics: preview.topics,
        notes: preview.notes,
        ..decided.unwrap_or_else(WithError::with_error)
    })
}

async fn look_at_source<E: Env>(
    call: &Call<'_, E>,
    request: &OttlaAlterLinkRequest,
) -> Result<Preview, String> {
    let (runner, host) = (
        call.context.cluster.process.links.clone(),
        call.context.links.clone(),
    );
    let runner = runner.ok_or("this node runs no links")?;
    if !matches!(
        Action::try_from(request.action),
        Ok(Action::Create | Action::Reverse)
    ) {
        let refusal = runner.vet(host, request.clone()).await.err();
        return Ok(Preview {
            refusal,
            ..Preview::default()
        });
    }
    // The name becomes that of a file.
    metadata::names::check(&request.name)
        .map_err(|_| "the name of a link can have letters, digits, `.`, `_` and `-`")?;
    runner.preview(host, request.clone()).await
}

pub(crate) async fn inspect<E: Env>(call: Call<'_, E>, request: OttlaInspectLinkRequest) -> Reply {
    if !call.access.allows_cluster(ClusterAction)
        && let Err(error) = call.access.check_cluster(Alter)
    {
        return call.to.now(&OttlaInspectLinkResponse::with_error(error));
    }
    let response = call.context.links.clone().inspect(request).await;
    call.to.now(&response)
}

pub(crate) async fn describe<E: Env>(
    mut call: Call<'_, E>,
    request: OttlaDescribeLinksRequest,
) -> Reply {
    if !call.access.allows_cluster(ClusterAction)
        && let Err(error) = call.access.check_cluster(Describe)
    {
        return call.to.now(&OttlaDescribeLinksResponse {
            error_code: error.0,
            ..Default::default()
        });
    }
    let image = call.context.image();
    let topics = || {
        image
            .links()
            .all()
            .flat_map(|it| image.topics_of_link(it.id))
    };
    let partitions: usize = topics().map(|(topic, _)| topic.partitions.len()).sum();
    call.reserve_answer(partitions * PARTITION_BYTES).await;
    let mut response = call.context.links.report();
    if request.with_records {
        let names = topics().map(|(topic, _)| {
            MetadataRecord::from(TopicRecord {
                name: topic.name.clone(),
                topic_id: topic.id,
            })
        });
        let records = names.chain(image.link_records());
        response.records = records
            .map(|it| MetadataEntry {
                record: encode(&it),
            })
            .collect();
    }
    response.metadata_offset = image.position().0.0;
    call.to.now(&response)
}

pub(crate) async fn apply<E: Env>(call: Call<'_, E>, request: OttlaApplyLinkRequest) -> Reply {
    let response = call.context.links.apply(request).await;
    call.to.now(&response)
}
