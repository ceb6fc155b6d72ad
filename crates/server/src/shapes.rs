//! The JSON schema of each command's result, for `--output help`.

use admin::output::Shape;
use cli::{
    check, cluster, config, consume, doctor, explain, group, link, log, objects, produce, profile,
    schema, top, topic, txn, user, version,
};
use kafka_scripts::compat;
use node::{format, serve};
use serde_json::{Value, json};

#[cfg(feature = "simulator")]
use cli::simulator;

/// The schema of a command, named by its words. `None` if the command prints no JSON.
pub(crate) fn of(path: &[&str]) -> Option<Value> {
    Some(match path {
        ["serve"] => json!({ "anyOf": [serve::Ready::shape(), serve::ClusterReady::shape()] }),
        ["format"] => json!({ "anyOf": [format::Formatted::shape(), format::FreshId::shape()] }),
        ["topic", "create"] => Vec::<topic::Created>::shape(),
        ["topic", "list"] => Vec::<topic::Listed>::shape(),
        ["topic", "describe"] => Vec::<topic::Described>::shape(),
        ["topic", "alter"] => Vec::<topic::Altered>::shape(),
        ["topic", "delete"] => Vec::<topic::Deleted>::shape(),
        ["topic", "add-partitions"] => Vec::<topic::Grown>::shape(),
        ["topic", "trim"] => Vec::<admin::topic::trim::Trimmed>::shape(),
        ["topic", "redrive"] => Vec::<admin::topic::redrive::Redriven>::shape(),
        ["topic", "offsets"] => Vec::<topic::Offsets>::shape(),
        ["group", "list"] | ["group", "share", "list"] => {
            Vec::<admin::group::list::ListedGroup>::shape()
        }
        ["group", "describe"] => Vec::<admin::group::show::DescribedGroup>::shape(),
        ["group", "seek"] => Vec::<admin::group::change::NewOffset>::shape(),
        ["group", "delete"] | ["group", "share", "delete"] => Vec::<group::DeletedGroup>::shape(),
        ["group", "delete-offsets"] => Vec::<group::DeletedOffset>::shape(),
        ["group", "reset-streams"] => Vec::<group::DeletedPart>::shape(),
        ["group", "share", "describe"] => Vec::<group::DescribedShareGroup>::shape(),
        ["group", "share", "release"] => Vec::<admin::group::share::RecordsInFlight>::shape(),
        ["group", "share", "seek"] => Vec::<admin::group::change::NewOffset>::shape(),
        ["txn", "list"] => Vec::<txn::Listed>::shape(),
        ["txn", "describe"] => admin::txn::show::Described::shape(),
        ["txn", "producers" | "hanging"] => Vec::<admin::txn::producers::ProducerRow>::shape(),
        ["txn", "abort"] => Vec::<txn::Aborted>::shape(),
        ["objects", "usage"] => Vec::<objects::Usage>::shape(),
        ["objects", "verify"] => objects::Verified::shape(),
        ["objects", "flush"] => objects::Flushed::shape(),
        ["objects", "skip"] => Vec::<objects::Skipped>::shape(),
        ["objects", "claim"] => Vec::<objects::Claimed>::shape(),
        ["objects", "restore-groups"] => Vec::<objects::RestoredGroup>::shape(),
        ["objects", "restore"] => Vec::<objects::Restored>::shape(),
        ["top"] => top::Activity::shape(),
        ["profile", "list"] => Vec::<profile::Profile>::shape(),
        ["profile", "print"] => profile::Profile::shape(),
        ["profile", _] => profile::Current::shape(),
        ["produce"] => produce::Produced::shape(),
        ["consume"] => consume::PrintedRecord::shape(),
        ["schema", "list" | "register"] => Vec::<admin::schemas::subjects::SubjectVersion>::shape(),
        ["schema", "show"] => schema::ShownSchema::shape(),
        ["schema", "check"] => schema::Compatibility::shape(),
        ["schema", "diff"] => Vec::<admin::schemas::subjects::Line>::shape(),
        ["schema", "delete"] => Vec::<schema::DeletedVersions>::shape(),
        ["schema", "level" | "mode"] => Vec::<schema::Setting>::shape(),
        ["schema", "import" | "export"] => Vec::<schema::Transferred>::shape(),
        ["cluster", "info"] => cluster::ClusterInfo::shape(),
        ["cluster", "health"] => admin::cluster::health::Health::shape(),
        ["cluster", "nodes"] => Vec::<admin::cluster::nodes::NodeRow>::shape(),
        ["cluster", "quorum", "status" | "add" | "remove"] => cluster::QuorumInfo::shape(),
        ["cluster", "partitions", "list"] => Vec::<cluster::PartitionRow>::shape(),
        ["cluster", "partitions", "move" | "reassign"] => Vec::<cluster::Moved>::shape(),
        ["cluster", "partitions", "elect"] => Vec::<cluster::Elected>::shape(),
        ["cluster", "drain" | "undrain"] => cluster::Drained::shape(),
        ["cluster", "quorum", "recover"] => cluster::Survivor::shape(),
        ["cluster", "trim"] => Vec::<cluster::TrimmedNode>::shape(),
        ["cluster", "upgrade"] => Vec::<cluster::Raised>::shape(),
        ["cluster", "remove"] => Vec::<cluster::Removed>::shape(),
        ["user", "create" | "passwd"] => user::NewPassword::shape(),
        ["user", "list" | "delete"] => Vec::<admin::user::User>::shape(),
        ["acl", "create" | "list" | "delete"] => Vec::<admin::acl::Rule>::shape(),
        ["acl", "check"] => admin::acl::Decision::shape(),
        ["quota", "set" | "describe" | "delete"] => Vec::<admin::quota::Quota>::shape(),
        ["config", "get"] => Vec::<admin::config::Setting>::shape(),
        ["config", "set" | "unset"] => Vec::<config::Changed>::shape(),
        ["config", "explain"] => Vec::<config::explain::KeyExplained>::shape(),
        ["config", "lint"] => config::Linted::shape(),
        ["link", "create"] => link::Plan::shape(),
        ["link", "list" | "alter" | "forward"] => Vec::<admin::link::LinkStatus>::shape(),
        ["link", "status"] => admin::link::LinkStatus::shape(),
        ["link", "promote" | "failover" | "resume"] => Vec::<admin::link::LinkedTopic>::shape(),
        ["link", "move-group"] => Vec::<admin::link::LinkedGroup>::shape(),
        ["link", "check"] => link::Checked::shape(),
        ["link", "abandon"] => link::Abandoned::shape(),
        ["link", "reverse"] => link::Reversed::shape(),
        ["link", "delete"] => link::Deleted::shape(),
        ["backup", "create"] => backup::Created::shape(),
        ["backup", "list" | "prune"] => Vec::<backup::Listed>::shape(),
        ["backup", "verify"] => Vec::<backup::Verified>::shape(),
        ["backup", "restore"] => Vec::<backup::Restored>::shape(),
        ["doctor", "host" | "connect" | "cluster"] => Vec::<doctor::Check>::shape(),
        ["doctor", "bundle"] => doctor::Bundled::shape(),
        ["explain"] => json!({
            "anyOf": [
                explain::ErrorExplained::shape(),
                Vec::<config::explain::KeyExplained>::shape(),
                explain::InvariantExplained::shape(),
                Vec::<explain::InvariantExplained>::shape(),
                Vec::<explain::EventExplained>::shape(),
            ]
        }),
        ["bench", "compare"] => Vec::<bench::Difference>::shape(),
        ["bench", _] => bench::Report::shape(),
        ["compat", "install"] => Vec::<compat::Link>::shape(),
        ["check"] => check::Verdict::shape(),
        ["log", "dump"] => Vec::<log::DumpEntry>::shape(),
        ["log", "verify"] => Vec::<log::VerifiedLog>::shape(),
        ["log", "repair"] => Vec::<log::RepairedLog>::shape(),
        #[cfg(feature = "simulator")]
        ["sim", "run"] => simulator::SimReport::shape(),
        #[cfg(feature = "simulator")]
        ["sim", "hunt"] => simulator::SimHunt::shape(),
        #[cfg(feature = "simulator")]
        ["sim", "view"] => simulator::SimView::shape(),
        #[cfg(feature = "simulator")]
        ["sim", "shrink"] => simulator::SimShrink::shape(),
        #[cfg(feature = "simulator")]
        ["sim", "replay"] => {
            json!({ "anyOf": [simulator::SimReplay::shape(), simulator::SimFlight::shape()] })
        }
        ["sim", "draw"] => {
            json!({ "type": "object", "description": "A scenario, with the fields of its TOML file." })
        }
        #[cfg(feature = "simulator")]
        ["sim", "meta"] => simulator::SimMeta::shape(),
        #[cfg(feature = "simulator")]
        ["sim", "scoreboard"] => simulator::SimScoreboard::shape(),
        ["version"] => version::VersionInfo::shape(),
        _ => return None,
    })
}
