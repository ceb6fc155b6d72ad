//! Lists the plugins of a worker and their settings, and validates a configuration without storing it.

use std::collections::BTreeSet;

use connect_data::Plugin;
use env::Env;

use super::{Handled, Query, Response, VERSION, apply, connectors, find, parse};
use crate::plan::{Layout, secrets};
use crate::store::Target;
use crate::worker::Shared;
use crate::{Config, Json, Setting, json};

pub(super) fn list<E: Env>(shared: &Shared<E>, query: Query<'_>) -> Handled {
    fn classes<T: ?Sized, A>(
        plugins: &[Plugin<T, A>],
        kind: &'static str,
    ) -> Vec<(&'static str, &'static str)> {
        plugins.iter().map(|it| (kind, it.class())).collect()
    }
    let kinds = shared.worker.kinds.iter();
    let mut all: BTreeSet<_> = kinds
        .map(|it| {
            (
                if it.is_source() { "source" } else { "sink" },
                it.description.class,
            )
        })
        .collect();
    if !query.flag("connectorsOnly", true)? {
        let plugins = &shared.worker.plugins;
        all.extend(classes(&plugins.converters, "converter"));
        all.extend(classes(&plugins.transforms, "transformation"));
        all.extend(classes(&plugins.predicates, "predicate"));
    }
    let describe = |(kind, class)| json!({"class": class, "type": kind, "version": VERSION});
    Ok(Response::json(200, all.into_iter().map(describe).collect()))
}

pub(super) fn settings<E: Env>(shared: &Shared<E>, class: &str) -> Handled {
    let plugins = &shared.worker.plugins;
    let config = Config::from([("connector.class".to_owned(), class.to_owned())]);
    let definition = (Layout::of(&shared.worker, &config)
        .ok()
        .map(|it| it.0.own.definition))
    .or_else(|| Some(plugins.converter(class).ok()?.definition().clone()))
    .or_else(|| Some(plugins.transform(class).ok()?.definition().clone()))
    .or_else(|| Some(plugins.predicate(class).ok()?.definition().clone()))
    .ok_or_else(|| Response::error(404, format!("Unknown plugin {class}.")))?;
    Ok(Response::json(
        200,
        definition
            .settings()
            .iter()
            .map(|it| describe(it.name, it))
            .collect(),
    ))
}

pub(super) async fn validate<E: Env>(shared: &Shared<E>, class: &str, body: &[u8]) -> Handled {
    let mut config = apply(Config::new(), &parse(body, "an object with the settings")?)?;
    let included = config
        .entry("connector.class".to_owned())
        .or_insert_with(|| class.to_owned())
        .clone();
    let (layout, _) = Layout::of(&shared.worker, &config)?;
    if !layout.kind.names().any(|it| it == class) {
        return Err(Response::error(
            400,
            format!("Included connector type {included} does not match request type {class}"),
        ));
    }
    let old = match config.get("name") {
        Some(name) => find(shared, name).await?,
        None => None,
    };
    let target = old.as_ref().map_or(Target::Running, |it| it.target);
    let old = old.and_then(|it| it.unseal(&shared.worker.access).ok());
    let validated = connectors::validate(shared, config.clone(), old.as_ref(), target, true).await;
    let mistakes = validated.err().unwrap_or_default().0;
    let notes = layout.notes();
    let mut names: Vec<String> = Vec::new();
    for section in layout.sections() {
        let singles = section
            .definition
            .settings()
            .iter()
            .filter(|it| !it.name.ends_with('.'));
        names.extend(singles.map(|it| format!("{}{}", section.prefix, it.name)));
    }
    let mut listed: BTreeSet<String> = names.iter().cloned().collect();
    let others = config.keys().chain(mistakes.iter().map(|it| &it.setting));
    names.extend(others.filter(|it| listed.insert((*it).clone())).cloned());
    let entry = |name: &String| {
        // The value of a refused setting is not shown: it can be a password under a misspelt name.
        let setting = layout.setting(name);
        let value = setting.and_then(|it| {
            layout
                .config
                .get(name)
                .map(|value| secrets::mask(it, value))
                .or(it.default.clone())
        });
        let errors: Vec<_> = mistakes
            .iter()
            .filter(|it| it.setting == *name)
            .map(|it| &it.message)
            .collect();
        let warnings = notes.iter().filter(|it| it.setting == *name);
        let mut warnings = Vec::from_iter(warnings.map(|it| it.message.clone()));
        if (layout.config.get(name))
            .is_some_and(|sent| value.as_ref().is_some_and(|shown| shown != sent))
        {
            warnings.push(format!(
                "Responses mask the secret in {name}. For a tool that compares them with its request, as Terraform does, write the secret as ${{env:NAME}} or ${{file:PATH:KEY}}."
            ));
        }
        let choices = setting.map_or(&[][..], |it| it.choices);
        let mut entry = json!({
            "definition": describe(name, setting.unwrap_or(&Setting::string("", ""))),
            "value": {"name": name, "value": value, "recommended_values": choices, "errors": errors, "visible": true},
        });
        if !warnings.is_empty() {
            entry["value"]["warnings"] = json!(warnings);
        }
        entry
    };
    let configs: Json = names.iter().map(entry).collect();
    let (name, count) = (layout.kind.description.class, mistakes.len());
    Ok(Response::json(
        200,
        json!({"name": name, "error_count": count, "groups": [], "configs": configs}),
    ))
}

fn describe(name: &str, setting: &Setting) -> Json {
    json!({
        "name": name,
        "type": format!("{:?}", setting.kind).to_uppercase(),
        "required": setting.is_required,
        "default_value": setting.default,
        "importance": if setting.is_required { "HIGH" } else { "MEDIUM" },
        "documentation": setting.doc,
        "group": null,
        "order_in_group": -1,
        "width": "NONE",
        "display_name": name,
        "dependents": [],
    })
}
