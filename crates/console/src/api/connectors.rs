//! The connectors of Connect. The node has one login to the workers for all users, so it applies the ACLs itself.

use axum::http::StatusCode;
use connect_http::{Action, Connector, Workers};
use security::acl::{CLUSTER, Operation, Resource};
use serde_json::json;

use super::{Answer, Call};
use crate::problem::Problem;
use crate::user::User;
use crate::worker::Node;

const HIDDEN: &str = "Its text needs the permission DescribeConfigs on the cluster.";

pub(super) async fn list(Call { node, user, .. }: Call<'_>) -> Answer {
    let connectors = visible(workers(node)?, &user).await.map_err(|why| {
        Problem::new(StatusCode::BAD_GATEWAY, why)
            .next("check the workers, and `OTTLA_CONNECT_URL`")
    })?;
    Ok(json!(connectors))
}

/// What `user` may see of the connectors, or of the reason why no worker responds.
pub(super) async fn visible(workers: &Workers, user: &User) -> Result<Vec<Connector>, String> {
    // An error can quote a record, a path or a host.
    let may_see_errors = user.may(Operation::DescribeConfigs, Resource::Cluster, CLUSTER);
    let mut connectors = (workers.connectors().await).map_err(|error| match may_see_errors {
        true => error.to_string(),
        false => "no worker of Connect gives the status".to_owned(),
    })?;
    connectors.retain(|it| {
        user.may(
            Operation::Describe,
            Resource::Group,
            &format!("connect-{}", it.name),
        )
    });
    if !may_see_errors {
        for task in connectors.iter_mut().flat_map(|it| &mut it.tasks) {
            if let Some(error) = &mut task.last_error {
                HIDDEN.clone_into(error);
            }
            for trouble in &mut task.troubles {
                (trouble.subject, trouble.remedy) = Default::default();
                HIDDEN.clone_into(&mut trouble.cause);
            }
        }
    }
    Ok(connectors)
}

pub(super) async fn change(call: Call<'_>) -> Answer {
    let (user, name) = (&call.user, call.text("name")?);
    let may_change = user.may(Operation::Alter, Resource::Cluster, CLUSTER)
        && user.may(
            Operation::Describe,
            Resource::Group,
            &format!("connect-{name}"),
        );
    let (principal, address) = (&user.principal, user.address);
    if !may_change {
        tracing::info!(target: "audit", %principal, %address, connector = name, "a change of a connector was denied");
        let text = "this needs the permissions Alter on the cluster, and Describe on the connector's group";
        return Err(Problem::new(StatusCode::FORBIDDEN, text));
    }
    let action: Action = call.take("action")?;
    // The workers see only the node's login.
    tracing::info!(target: "audit", %principal, %address, connector = name, ?action, "changing a connector");
    match workers(call.node)?.change(&name, action).await {
        Ok(true) => Ok(json!({})),
        Ok(false) => Err(Problem::new(
            StatusCode::NOT_FOUND,
            "there is no such connector",
        )),
        Err(error) => Err(Problem::new(StatusCode::BAD_GATEWAY, error.to_string())
            .next("check the workers, and `OTTLA_CONNECT_URL`")),
    }
}

fn workers(node: &Node) -> Result<&Workers, Problem> {
    node.config.connect.as_ref().ok_or_else(|| {
        Problem::new(
            StatusCode::CONFLICT,
            "this node knows no workers of Connect",
        )
        .next("set the variable `OTTLA_CONNECT_URL` to their URLs")
    })
}
