//! The settings of a topic or a broker.

use admin::config;
use admin::stakes::{Action, at_stake};
use client::admin::Resource;
use metadata::configs::{self, Scope};
use serde_json::json;

use super::{Answer, Call};
use crate::problem::Problem;

/// The resource, and its name in messages.
fn owner(call: &Call<'_>) -> Result<(Resource, Scope, String), Problem> {
    Ok(match call.take::<Option<String>>("topic")? {
        Some(name) => (
            Resource::topic(name.as_str()),
            Scope::Topic,
            format!("topic {name}"),
        ),
        None => {
            let id = call.parse("broker")?;
            (Resource::broker(id), Scope::Broker, format!("broker {id}"))
        }
    })
}

pub(super) async fn show(call: Call<'_>) -> Answer {
    let (resource, scope, what) = owner(&call)?;
    let settings = config::entries(call.admin, resource, None, &what).await?;
    let rows = settings.into_iter().map(|setting| {
        let mut row = json!(setting);
        if let Some(key) = configs::find(scope, &setting.key) {
            row["about"] = key.doc.into();
            row["default"] = key.default.into();
            row["valid"] = key.valid.to_string().into();
            row["type"] = key.kind.to_string().to_lowercase().into();
        }
        row
    });
    Ok(rows.collect())
}

/// A `value` of null resets the key. A change that deletes records needs `confirmed`.
pub(super) async fn change(call: Call<'_>) -> Answer {
    let (resource, _, what) = owner(&call)?;
    let key = call.text("key")?;
    let changes = match call.take::<Option<String>>("value")? {
        Some(value) => config::changes(&[(key, value)], &[])?,
        None => config::changes(&[], &[key])?,
    };
    config::apply(call.admin, &resource, &changes, &what, true).await?;
    let action = Action::Configure(std::slice::from_ref(&resource), &changes);
    let stakes = at_stake(call.admin, action).await;
    stakes.check_needs()?;
    if !stakes.losses.is_empty() && call.take::<Option<bool>>("confirmed")? != Some(true) {
        return Err(Problem::unconfirmed(stakes.lines()));
    }
    config::apply(call.admin, &resource, &changes, &what, false).await?;
    Ok(json!(changes))
}
