//! The names in the field `event` of log lines. A name keeps its meaning in later versions; messages can change.

pub(super) struct Event {
    pub name: &'static str,
    pub what: &'static str,
    pub next: &'static str,
}

macro_rules! events {
    ($($name:literal $what:literal $next:literal;)*) => {
        &[$(Event { name: $name, what: $what, next: $next }),*]
    };
}

/// Sorted by name.
pub(super) const EVENTS: &[Event] = events! {
    "accept_failed" "The node cannot accept connections."
        "Usually it has too many open files: `ottla doctor host` shows the limit.";
    "appends_refused" "A log refuses records for now, because disk space, memory or open files have run out."
        "Free what the message names. Producers try again.";
    "auto_create_refused" "A client asked for an unknown topic, but there are too many partitions to create it automatically."
        "Look for a client that invents names, or raise ottla.auto.create.max.partitions.per.broker. `ottla topic create` still works.";
    "broker_fenced" "The controller no longer counts on a broker, and other brokers lead its partitions."
        "Nothing if you stopped it. Otherwise `ottla cluster health` says what to do.";
    "bucket_failed" "A request to the bucket has failed. New records of tiered topics stay on the disks, and consumers of old ones wait."
        "Do what the error says. `ottla doctor cluster` shows whether it still fails.";
    "bucket_has_heir" "A cluster that was restored from this one still runs, and reads its objects. So the objects of deleted records stay in the bucket."
        "End the drill, or stop this cluster if the restored one has replaced it. Sweeps go on five heartbeats after the restored cluster stops.";
    "bucket_in_doubt" "Another cluster has written to this one's part of the bucket, or has adopted it. Nothing is deleted there."
        "Stop the cluster that is not to go on. Then do what the message says.";
    "certificate_expiring" "A certificate of this node has expired, or expires within 14 days."
        "Replace the key store. The node reads it again without a restart.";
    "client_state_high" "Groups, offsets, producers and transactional ids take 60 % of ottla.client.state.bytes. The line names the clients that hold the most."
        "Make those clients reuse their group ids, transactional ids and producers. If they need that much, raise the setting.";
    "client_state_over_budget" "The node has loaded or replicated more groups, producers and transactional ids than ottla.client.state.bytes allows. Clients get only little new state."
        "`ottla cluster trim --idle 1h` deletes what no client has used for an hour. If all of it is needed, raise the setting.";
    "client_state_refused" "A client gets no new groups, members, offsets, producers or transactional ids, because it holds much and only the reserve of ottla.client.state.bytes is left."
        "Make the client reuse its ids. Then `ottla cluster trim --idle 1h` deletes what it has left behind.";
    "client_state_too_large" "The stored groups and transactional ids do not fit into the node's memory, so some coordinators wait with their load, and their clients wait, too."
        "`ottla cluster trim --idle 1h` deletes what no client has used for an hour, and then they load. Or give the node more memory.";
    "clock_jumped" "The wall clock has jumped ahead, or the node has slept or was down for over an hour. Records and offsets expire later than the clock says."
        "If the date of the machine is wrong, correct it. Otherwise nothing.";
    "committed_records_kept" "The leader lacks committed records, and has committed others at their offsets, as after a restore of its disk. This replica has copied them aside."
        "Write them to the topic again, or give them up, and then remove the directory. docs/operating/snapshots.md has the steps.";
    "committed_records_lost" "A replica has lost committed records: after an unclean election, or because its disk lost synced data."
        "Check the disk. If no other replica has the records, they are only in a backup.";
    "compaction_failed" "A pass of compaction ended early, or could not read a batch. No record is lost."
        "If it repeats, check the free space, and the log with `ottla log verify DIR`.";
    "config_adopted" "The files of all controllers agree on a new value of a key that is equal on all nodes, and the cluster uses it."
        "Nothing if you have edited the files. `ottla config set --all-brokers` takes precedence over them.";
    "config_needs_restart" "After SIGHUP: a key has a new value, but the node reads this key only at its start."
        "Restart the node, or use `ottla config set --all-brokers` if the message names it.";
    "config_overruled" "A key must be equal on all nodes, and a file has another value than the one that holds."
        "Do what the message says. `ottla doctor cluster` shows whether this is still so.";
    "config_reload_failed" "After SIGHUP: the configuration is invalid. The node goes on with the old one."
        "Correct it before the next restart. `ottla config lint` checks it.";
    "config_reloaded" "After SIGHUP: the node has read its configuration, and uses the keys in `changed`."
        "Nothing.";
    "config_warning" "A setting has no effect, is not safe, or does not fit this machine."
        "Do what the message says. `ottla config lint` shows these warnings without a start.";
    "controller_elected" "This node has become the active controller."
        "Nothing. If it happens often, check the network and the disks of the voters.";
    "controller_unreachable" "The node finds no active controller."
        "Start more than half of the voters, and check that this node can reach them.";
    "coordinator_load_failed" "A coordinator or the controller cannot read its log, so it answers no requests."
        "If another replica is in sync, it takes over. Otherwise stop the node, and run `ottla log repair DIR`.";
    "coordinator_unreachable" "Two brokers cannot reach each other. Their transaction and share coordinators have moved to brokers that reach all others."
        "Check the firewalls, advertised listeners and certificates of both. The coordinators return at the first rebalance after the repair.";
    "data_mark_failed" "The node cannot write its mark into ottla.data.marks.dir, so a missing data directory would look like a first start."
        "Create that directory, and let the node's user write to it.";
    "dead_letters_overdue" "Retention has waited too long for the dead letters of a share group, and deletes the records. The missing letters are written later, without copies."
        "`ottla group share describe` says why dead letters cannot be written, and `ottla cluster health` whether __share_group_state is available.";
    "dead_letters_waiting" "A share group cannot write to its dead-letter topic. The records are kept, and the node tries again."
        "Remove the cause in the field `why`. `ottla group share describe GROUP` shows the records.";
    "decision_refused" "The log of a coordinator or of the controller refused a write. Its state is loaded again."
        "Nothing after a change of the leader. Otherwise check the free space and `ottla cluster health`.";
    "disk_exhausted" "A disk is full, and the rest of its reserve is kept for deletions. Records, offset commits, transactions and new logs are refused."
        "Add space, delete or trim topics, or lower their retention.";
    "disk_fails" "The disk with the metadata log is dead or read-only. The node is not ready, and other replicas take over where they can."
        "Read the kernel's log. Repair or replace the disk, and restart the node.";
    "disk_full" "A disk is full. Producers get an error; consumers, offset commits and deletions go on."
        "Add space, delete or trim topics, or lower their retention.";
    "disk_hangs" "A disk has synced no records for broker.session.timeout.ms. Other replicas take over where they can."
        "Check the disk and the kernel's log. The replicas return by themselves when the disk works again.";
    "disk_has_room" "A disk that was full has space again, and takes records."
        "Nothing.";
    "disk_lacks_inodes" "A file system has no free inodes. Producers get an error, and no log is created; deletions go on."
        "Delete other files or topics, or lower the retention of topics with many segments.";
    "disk_reserve_failed" "The node cannot measure a disk, or cannot reserve space on it."
        "Check the disk with `ottla doctor host`.";
    "disk_responds" "A disk that hung, failed or was slow works again."
        "Nothing. If replicas went offline meanwhile, restart the node.";
    "disk_slow" "Five probes in a row have waited over 200 ms for a disk. Each write with acks=all waits as long."
        "Take load from the disk, or replace it. `ottla doctor host` measures it.";
    "duplicate_node_id" "Another process has registered with the node.id of this one."
        "Nothing if that was this node before a crash. Otherwise give one of them another id.";
    "flight_recording_failed" "The node has not written a flight recording, or leaves a replica out of it. Clients notice nothing."
        "Set or raise ottla.flight.recorder.bytes, and check that the first data directory has that much space.";
    "flight_recording_written" "The newest steps of the node's replicas are in the file that the field `file` names."
        "`ottla sim replay FILE` shows them. After a failure, add the file to your report: it has no records.";
    "group_too_large" "A change of a group does not fit into one batch, so the group cannot rebalance."
        "Raise message.max.bytes.";
    "index_damaged" "The index of a closed segment is missing or damaged. A read waits while the node builds it again."
        "Check the disk. If the message repeats for a segment, run `ottla log verify`.";
    "internal_error" "Ottla has found a bug in itself."
        "Please report it, with this line and the archive of `ottla doctor bundle`.";
    "internal_topic_missing" "The topic for groups or transactions cannot be created, so these do not work yet."
        "Start all brokers, or lower offsets.topic.replication.factor and transaction.state.log.replication.factor.";
    "journal_blocked" "A log cannot take its records from the journal. It takes no more, and soon the other logs of its directory are slower. Nothing is lost."
        "Repair the disk, then restart the node. Do not delete the journal.";
    "journal_damaged" "After a crash, the journal is damaged, missing or outdated, or a log directory is older than another disk of its node. The logs get all records that are intact. Records that are known to be lost count as damaged, and in a cluster other replicas restore them."
        "Check the disk. `ottla cluster health` says whether a partition needs you.";
    "journal_dir_formatted" "The directory of ottla.disk.journal.dir is new to this node, and was formatted."
        "Nothing, unless a disk should be mounted there. Then stop the node and mount it.";
    "journal_dir_unusable" "The disk of ottla.disk.journal.dir is absent, dead or read-only, or belongs to another node. The node runs without a journal: each log syncs its own files, which is slower and loses nothing."
        "Mount or repair the disk, and restart the node. For a new disk, create the folder that the message names.";
    "journal_holds_logs" "The journal has lost writes, and these logs may have had their newest records there. They stay closed, so that no offset is used twice. Each opens by itself when another replica leads its partition."
        "For a partition without another replica, stop the node. Then mount the right disk, or accept the loss with `ottla log repair DIR --yes`.";
    "journal_in_doubt" "The last write to the journal is damaged. A power loss can do that to a write that nobody has acknowledged, but it can also be corruption. The logs open without it, and in a cluster their replicas compare their ends."
        "Check the disk, and start all nodes. For a partition with one replica, check that it has the records that were sent just before the crash.";
    "journal_paused" "The node cannot write its journal, or the file was deleted or replaced. Each log syncs its own files, which is slower and loses nothing."
        "Check the free space, the health and the mount of the disk. The node tries again by itself.";
    "journal_slow" "The disk of ottla.disk.journal.dir is much slower than that of the logs. Each log syncs its own files, which loses nothing."
        "Check the health and the load of that disk. The node uses it again by itself.";
    "keys_reload_failed" "New certificates or keys cannot be read. The old ones stay in use. A node that has no keys of its identity provider yet refuses tokens."
        "Correct the file or the server that the message names. The node tries again.";
    "leader_cut_off" "A leader hears neither from the controller nor from one of its followers, so another broker may lead by now. It serves its committed records, but refuses producers and questions about the end of the log."
        "Check the network between the nodes, and start the nodes that are down. The leader then goes on by itself.";
    "leader_unreachable" "A broker sends heartbeats, but its followers get no answers from it. They have taken over its partitions."
        "Look for the reason in the logs of these followers: a firewall, advertised.listeners, or a certificate. When they reach it again, the broker gets its partitions back after 30 minutes, or at the first rebalance after its restart. `ottla cluster partitions elect` does that at once.";
    "leftover_log" "A directory of a log is no longer used, and was not deleted."
        "Look at it with `ottla log dump`, and delete it when `ottla cluster health` is ok.";
    "link_discarded" "A failover has cut a copy back to its link's recovery point, so that each transaction is whole or absent."
        "`ottla link reverse` saves these records from the former primary, if that comes back.";
    "link_group_moved" "A group has ended at the source of a link, and runs in this cluster with its last offsets."
        "Nothing.";
    "link_offsets_not_returned" "A group has gone back to the source of a link, which has refused its offsets. It reads again what it has read here."
        "Before you start it there, you can set its offsets with `ottla group seek`.";
    "link_partition_stopped" "A link has stopped copying a partition, because the copy would differ from its source."
        "Do what the message says. `ottla link status NAME` repeats it.";
    "link_promotion_failed" "A promotion has ended without a switch. The source has no lockout, and the topics stay copies."
        "Remove the cause in the message, and run `ottla link promote` again.";
    "link_records_left" "The source of a link has records that came after a promotion, or that a failover has lost."
        "Stop their producer. If you need them, read them at the source with `ottla consume`.";
    "link_skipped" "The source of a link has deleted records before they were copied, and the copy goes on without them."
        "Nothing while a new copy catches up. Otherwise raise the retention at the source.";
    "link_warning" "A link cannot follow the topics, groups, ACLs or quotas of its source, or its client file has a key without effect."
        "Do what the message says. `ottla link status NAME` shows whether this is still so.";
    "log_damaged" "The node has found damaged, unreadable or missing records in a log, or has lost the producer snapshot of deleted records."
        "Check the disk. If another replica is in sync, the node copies the log from there. Otherwise stop the node, and run `ottla log repair DIR`.";
    "log_dir_absent" "A directory of log.dirs is missing, empty or another one, although the node has used it. The node writes nothing there."
        "Mount its disk and restart the node. If the disk is lost, run the `ottla format` command in the message on an empty one.";
    "log_dir_failed" "A data directory has failed, and its replicas are offline."
        "Repair or replace the disk, then restart the node.";
    "log_dir_formatted" "A directory was added to log.dirs. The node uses it as a new disk."
        "Nothing, if its disk is mounted.";
    "log_follows_bucket" "The new leader of a tiered partition lacks records that the bucket has, so its log starts anew after them."
        "Nothing after a restore. Otherwise a disk was lost or the election was unclean, and records that were not uploaded may be lost.";
    "log_given_up" "An unclean election has accepted the loss of a missing log. The partition goes on without its records."
        "Restore the records from a backup, and reset the offsets of its consumers.";
    "log_missing" "The directory of a replica is missing or empty. The node copies it from another replica, or keeps the partition offline."
        "Without another replica: bring the directory back and restart the node, or accept the loss with `ottla cluster partitions elect --unclean`.";
    "log_open_delayed" "Logs cannot be opened for now. The node tries again."
        "Check the free space and the limit on open files with `ottla doctor host`.";
    "log_overloaded" "A log refuses records, because 64 MiB wait for its disk. Producers get KAFKA_STORAGE_ERROR and try again."
        "Check whether the disk hangs. Otherwise send less, or move partitions to other disks.";
    "log_repairing" "A replica has damaged records, and copies them from the leader again."
        "Check the disk.";
    "metadata_ahead" "The node stops, because it has committed metadata that its cluster has lost. It keeps them, and all its logs."
        "`ottla cluster quorum recover` makes the cluster go back to them, and `ottla log repair DIR` gives them up.";
    "metadata_damaged" "A file of the node's copy of the cluster metadata is damaged. The node replaces it from its other files, or from another voter."
        "Check the disk.";
    "metadata_write_failed" "The node cannot write a file that belongs to the cluster metadata."
        "Check that the first data directory has space and can be written.";
    "node_failed" "The node cannot go on, and ends."
        "Remove the cause in the field `error`, and start the node again.";
    "node_not_ready" "The node has started, but does not serve clients yet."
        "The message says what it waits for. Usually other voters must be started.";
    "not_before_malformed" "The delay of a record cannot be read: its header is no time in milliseconds, it has no timestamp, or its batch cannot be decoded. It becomes a dead letter if the group has them, and waits otherwise."
        "Correct the producer: the value is milliseconds since 1970, as decimal text. `ottla group share release GROUP --offsets N` runs a record that waits. Only the first record of a partition is logged.";
    "object_broken" "An object in the bucket is missing, damaged or archived. Consumers get an error at its records, unless the leader finds them elsewhere."
        "Bring the object back, or give its records up with `ottla objects skip`. `ottla objects verify` names their offsets.";
    "old_log_found" "A replica lacks records that it had acknowledged. Another replica has them and leads, and the first copies them."
        "Nothing if you have restored that node's disk from a snapshot. Otherwise its disk has lost synced data: check it.";
    "other_cluster" "Nodes of another cluster or quorum take this node for one of theirs."
        "If this node has lost its disk, move its directory aside and start it with --join. Else check the addresses.";
    "read_failed" "Records cannot be read from a log. Nobody gets damaged records."
        "Check the disk. If another replica is in sync, it takes over. Otherwise stop the node, and run `ottla log repair DIR`.";
    "records_skipped" "An operator has given up records whose object is lost. Consumers pass their offsets."
        "Nothing. If a backup has the records, produce them again.";
    "replica_move_failed" "A replica could not be moved to another data directory."
        "Check both disks, and request the move again.";
    "replica_offline" "A replica has stopped because its log cannot be read or written."
        "Check the disk, then restart the node. `ottla cluster health` says whether another replica leads.";
    "replication_failed" "A follower cannot copy from a leader. It tries again."
        "Nothing while that node restarts. Otherwise check the network, and the log of the leader.";
    "requests_refused" "The counts of the connections and requests that the node refused in the last minute."
        "Earlier lines name the clients and the reasons.";
    "schema_record_unreadable" "The topic _schemas has a record that the schema registry cannot read. The registry answers look-ups, but makes no changes."
        "Read the record at the offset in the message. Write a tombstone or a valid value with the same key.";
    "schemas_unavailable" "The schema registry could not read its topic _schemas after the node started. It keeps trying."
        "Nothing if other nodes are still starting. Otherwise the node must reach the advertised inter-broker listeners, and its own user needs the rights of a super user.";
    "share_log_truncated" "A share group was further than its partition now is, as after an unclean election, a repair, or a seek beyond the end. It has moved back, and gets all new records."
        "Nothing for the group. Tasks that only the lost part of the log had are gone, so ask their producers to send them again.";
    "share_records_deleted" "Retention, a trim or compaction takes records that a share group has not finished. They are counted, and the field `dead_letters` says whether they become dead letters."
        "Keep the retention of the topic above the lag of the group, and above the longest delay of a record. If the records were already gone, the count includes the markers of transactions.";
    "share_records_given_up" "A share group gives up records, because a worker has rejected them, their last delivery has failed, or their delay cannot be read. The field `cause` says which."
        "If the field `dead_letters` is true, `ottla topic redrive` runs them again. Otherwise they are still in their topic, from offset `first` to `last`, and errors.deadletterqueue.topic.name gives the group dead letters.";
    "share_state_failed" "The progress of a share group could not be stored, reset or deleted. Records may be delivered again."
        "`ottla cluster health` says whether __share_group_state is available. Repeat a seek or a deletion that has failed.";
    "shutdown_waits" "The node got SIGTERM, but goes on serving, because another node is down or catching up."
        "Start the other node. To stop anyway, send SIGINT, or run `ottla config set --all-brokers ottla.shutdown.wait.ms=0`.";
    "snapshot_copy_failed" "The node could not copy the cluster metadata from the active controller. It tries again."
        "If it repeats, check the network and the free space.";
    "stderr_overflow" "The node's stderr was read too slowly, so lines of this log were dropped. They can include audit lines."
        "Check journald, or the log driver of the container.";
    "sweep_failed" "The active controller could not delete the objects that nothing needs. No record is lost."
        "If it repeats, check that the node may list and delete, and run `ottla objects verify`.";
    "torn_tail_cut" "After a crash, the node cut off a write that was not complete."
        "Nothing.";
    "traces_dropped" "Traces of requests did not reach the collector, or not completely. Clients notice nothing."
        "Check the collector. If it is only too slow, lower OTEL_TRACES_SAMPLER_ARG.";
    "transaction_timed_out" "A transaction was aborted, because it was open for longer than its transaction.timeout.ms."
        "Check that producer: read_committed consumers had to wait for it.";
    "transaction_waiting" "Transactions cannot go on, because a broker or a partition is not available."
        "`ottla cluster health` says what is wrong.";
    "two_voters" "The quorum has or gets two voters, and then both must run."
        "Add a third voter, or go back to one with `ottla cluster remove NODE`.";
    "unclean_election" "A replica that may lack committed records has become the leader."
        "The fields say where its log ends. Producers must write later records again.";
    "unclean_stop" "The node could not finish its work on a disk while it stopped. The next start recovers as after a crash."
        "Check the disk.";
    "upload_stuck" "A tiered partition cannot upload its records, so they stay on the disks."
        "Do what the message says. `ottla doctor cluster` lists such partitions.";
    "upload_unfinished" "The node has stopped before it could upload all records of its tiered topics. They are on the disks."
        "Before you give the disks up, start the node and run `ottla objects flush`.";
    "voters_not_compared" "After its start, this voter has not heard from all others. The quorum elects a leader without them."
        "Start the other voters. If this node's disk was restored from a snapshot, one of them can stop with `metadata_ahead`.";
};

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    fn collect_names(path: &Path, names: &mut BTreeSet<String>) {
        if let Ok(entries) = path.read_dir() {
            entries.for_each(|entry| collect_names(&entry.unwrap().path(), names));
        } else if path.extension().is_some_and(|it| it == "rs") {
            let text = std::fs::read_to_string(path).unwrap();
            let fields = text.split("!(").map(str::trim_start).map(|it| {
                let target = it.strip_prefix("target:").and_then(|it| it.split_once(','));
                target.map_or(it, |(_, rest)| rest.trim_start())
            });
            let fields = fields.filter_map(|it| it.strip_prefix("event = \"")?.split('"').next());
            names.extend(fields.map(str::to_owned));
        }
    }

    #[test]
    fn exactly_the_events_in_the_code_are_explained() {
        let mut logged = BTreeSet::new();
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for entry in crates.read_dir().unwrap() {
            collect_names(&entry.unwrap().path().join("src"), &mut logged);
        }
        let explained: Vec<&str> = EVENTS.iter().map(|it| it.name).collect();
        assert_eq!(Vec::from_iter(logged), explained);
    }
}
