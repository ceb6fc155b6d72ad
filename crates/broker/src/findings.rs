//! What a broker tells `ottla cluster health` that no API of Kafka has a field for.
//!
//! Each finding is a read-only setting of the broker. DescribeConfigs has it only if it is asked for
//! by name. Its value is a list with commas.

use env::Env;
use metadata::{Image, SecurityProtocol};
use protocol::Str;
use protocol::describe_configs_response::DescribeConfigsResourceResult;

use crate::config::is_local_host;
use crate::context::Context;

/// The nodes that are only controllers, and that the network reaches without TLS or a login. Clients
/// cannot ask them. An item is `ID=LISTENER://HOST:PORT`.
pub const OPEN_CONTROLLERS: &str = "ottla.security.open.controllers";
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
    if is_asked(OPEN_CONTROLLERS) {
        entries.push(entry(OPEN_CONTROLLERS, open_controllers(&context.image())));
    }
    if is_asked(FULL_LOG_DIRS) {
        let full = context.logs.placement().online().filter(|it| it.is_full());
        let paths = full.map(|it| it.path.display().to_string());
        entries.push(entry(FULL_LOG_DIRS, paths.collect()));
    }
    entries
}

fn open_controllers(image: &Image) -> Vec<String> {
    let mut open = Vec::new();
    for node in image
        .controllers()
        .filter(|it| image.broker(it.id).is_none())
    {
        for it in &node.endpoints {
            if it.security_protocol == SecurityProtocol::Plaintext && !is_local_host(&it.host) {
                open.push(format!(
                    "{}={}://{}:{}",
                    node.id.0, it.name, it.host, it.port
                ));
            }
        }
    }
    open
}
