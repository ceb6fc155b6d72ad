//! What a broker tells `ottla cluster health` that no API of Kafka has a field for.
//!
//! Each finding is a read-only setting of the broker. DescribeConfigs has it only if it is asked for
//! by name. Its value is a list with commas.

use env::Env;
use metadata::SecurityProtocol;
use protocol::Str;
use protocol::describe_configs_response::DescribeConfigsResourceResult;
use types::BrokerId;

use crate::config::{address, is_local_host};
use crate::context::Context;

/// The listeners that let the network in without a login: those of this node, and the PLAINTEXT ones of
/// nodes that are only controllers, which clients cannot ask. An item is `ID=LISTENER://HOST:PORT`.
pub const OPEN_LISTENERS: &str = "ottla.security.open.listeners";
/// The log directories that refuse records for lack of space.
pub const FULL_LOG_DIRS: &str = "ottla.log.dirs.full";

pub(crate) fn describe<'a, E: Env>(
    context: &Context<E>,
    keys: impl Iterator<Item = &'a Str> + Clone,
) -> Vec<DescribeConfigsResourceResult> {
    let is_asked = |key: &str| keys.clone().any(|it| it == key);
    let entry = |key, items: Vec<String>| DescribeConfigsResourceResult {
        name: Str::from_static(key),
        value: Some(items.join(",").into()),
        read_only: true,
        ..Default::default()
    };
    let mut entries = Vec::new();
    if is_asked(OPEN_LISTENERS) {
        entries.push(entry(OPEN_LISTENERS, open_listeners(context)));
    }
    if is_asked(FULL_LOG_DIRS) {
        let full = context.logs.placement().online().filter(|it| it.is_full());
        let paths = full.map(|it| it.path.display().to_string());
        entries.push(entry(FULL_LOG_DIRS, paths.collect()));
    }
    entries
}

fn open_listeners<E: Env>(context: &Context<E>) -> Vec<String> {
    let (config, image) = (&context.config, context.image());
    let item = |node: BrokerId, name: &str, host: &str, port| {
        format!("{node}={name}://{}", address(host, port))
    };
    let own = config.listeners.iter().zip(&context.bound_ports);
    let mut open: Vec<_> = own
        .filter(|(it, _)| config.is_open(it))
        .map(|(it, port)| item(config.node_id, &it.name, &it.host, *port))
        .collect();
    for node in image
        .controllers()
        .filter(|it| image.broker(it.id).is_none())
    {
        for it in &node.endpoints {
            if it.security_protocol == SecurityProtocol::Plaintext && !is_local_host(&it.host) {
                open.push(item(node.id, &it.name, &it.host, it.port));
            }
        }
    }
    open
}
