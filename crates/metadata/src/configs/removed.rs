//! Keys of older versions of Kafka. Old configuration files still contain them. The error message
//! says what to use instead.

/// Why Kafka 4 no longer has this broker key, and what to do.
#[must_use]
pub fn why(name: &str) -> Option<&'static str> {
    Some(match name {
        name if name.starts_with("zookeeper.") => {
            "Kafka 4 removed ZooKeeper. Remove this key. Nodes find each other through controller.quorum.voters; without it, each is a cluster by itself."
        }
        "broker.id.generation.enable" | "reserved.broker.max.id" => {
            "Kafka 4 removed it with ZooKeeper: set node.id."
        }
        "control.plane.listener.name" => {
            "Kafka 4 removed it with ZooKeeper: see controller.listener.names."
        }
        "inter.broker.protocol.version" => {
            "Kafka 4 removed it: the feature metadata.version replaces it."
        }
        "log.message.format.version" | "log.message.downconversion.enable" => {
            "Kafka 4 removed it: there is only one record format now."
        }
        "log.message.timestamp.difference.max.ms" => {
            "Kafka 4 removed it: set log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms."
        }
        "delegation.token.master.key" => "Kafka 4 removed it: use delegation.token.secret.key.",
        "offsets.commit.required.acks" => "Kafka 4 removed it: offset commits always use acks=all.",
        name if name.starts_with("password.encoder.") => {
            "Kafka 4 removed it with ZooKeeper, which stored the passwords."
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::{Scope, find};
    use super::why;

    #[test]
    fn what_is_gone_is_gone() {
        for name in [
            "zookeeper.connect",
            "zookeeper.ssl.keystore.password",
            "inter.broker.protocol.version",
            "log.message.format.version",
            "log.message.downconversion.enable",
            "log.message.timestamp.difference.max.ms",
            "broker.id.generation.enable",
            "reserved.broker.max.id",
            "control.plane.listener.name",
            "delegation.token.master.key",
            "offsets.commit.required.acks",
            "password.encoder.secret",
        ] {
            let why = why(name).unwrap();
            assert!(why.starts_with("Kafka 4 removed ") && why.ends_with('.'));
            assert_eq!(find(Scope::Broker, name), None);
            // The suggested keys exist.
            for word in why.split([' ', ':', ',', ';']) {
                let word = word.trim_end_matches('.');
                if word.matches('.').count() >= 1 && word != "metadata.version" {
                    assert!(find(Scope::Broker, word).is_some(), "{word}");
                }
            }
        }
        assert_eq!(why("log.dirs"), None);
    }
}
