//! The settings of a topic or a broker.

use admin::config;
use admin::stakes::{Action, at_stake, tiny_retention};
use client::admin::Resource;
use metadata::configs::{self, Scope};
use protocol::Str;
use serde_json::json;

use super::plan::Plan;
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
    let may_change = call.user.may_call("settings", &call.input);
    let rows = settings.into_iter().map(|setting| {
        let mut row = json!(setting);
        row["may_change"] = (may_change && !setting.read_only).into();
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

/// A `value` of null resets the key. `was` is the value that the form has shown.
pub(super) async fn change(mut call: Call<'_>) -> Answer {
    let (resource, scope, what) = owner(&call)?;
    if scope == Scope::Topic {
        call.shown_topic().await?;
    }
    let key = call.text("key")?;
    let keys = [Str::from(&key)];
    let changes = match call.take::<Option<String>>("value")? {
        Some(value) => config::changes(&[(key, value)], &[])?,
        None => config::changes(&[], &[key])?,
    };
    config::apply(call.admin, &resource, &changes, &what, true).await?;
    let now = config::entries(call.admin, resource.clone(), Some(&keys), &what).await?;
    call.check_was(
        &format!("`{}`", keys[0]),
        now.into_iter().next().and_then(|it| it.value),
    )?;
    let action = Action::Configure(std::slice::from_ref(&resource), &changes);
    let stakes = at_stake(call.admin, action).await;
    stakes.check_needs()?;
    let mut plan = Plan {
        effect: stakes.effect(),
        lines: stakes.lines(),
        ..Plan::default()
    };
    tiny_retention(&changes)
        .into_iter()
        .for_each(|it| plan.effect.warn(it));
    call.check_shown(&plan)?;
    config::apply(call.admin, &resource, &changes, &what, false).await?;
    Ok(json!(changes))
}
