//! A journal that is damaged or missing, and one that has a disk of its own.

use std::path::PathBuf;

use broker::Limits;
use env::Env;
use protocol::Str;
use storage::format::names::{
    ENDS_IN_DOUBT, JOURNAL_LOSS_PREFIX, JOURNAL_MARKER_PREFIX, JOURNAL_PREFIX, MAY_LACK_RECORDS,
};
use types::ErrorCode;
use world::Leaves;

use crate::answers::produce;
use crate::cluster::Cluster;
use crate::site::limits;

const BLOCK: usize = 4096;
const APART: (&str, &str) = ("ottla.disk.journal.dir", "/journals");
const RECORDS: i64 = 4;

/// The newest records of the topic are durable only in the journals.
fn with_records(settings: &[(&str, &str)], replicas: &[i32]) -> (Cluster, Str) {
    let limits = Limits {
        journal_bytes: 1 << 20,
        ..limits()
    };
    let mut cluster = Cluster::with_limits(&limits, settings, &[]);
    let topic = cluster.create("orders", replicas);
    cluster.set(Some(&topic), "min.insync.replicas", "2");
    cluster.wait(1_000);
    for offset in 0..RECORDS {
        assert_eq!(cluster.append(&topic), Ok(offset));
    }
    (cluster, topic)
}

impl Cluster {
    fn append(&mut self, topic: &Str) -> Result<i64, ErrorCode> {
        let leader = match self.leader_and_isr(topic).0 {
            -1 => return Err(ErrorCode::LEADER_NOT_AVAILABLE),
            leader => leader,
        };
        let mut request = produce(topic, 10);
        request.timeout_ms = 20_000;
        let answer = self.ask(leader, request, 12);
        let answer = &answer.responses[0].partition_responses[0];
        match ErrorCode(answer.error_code) {
            ErrorCode::NONE => Ok(answer.base_offset),
            error => Err(error),
        }
    }

    fn file(&self, node: usize, prefix: &str) -> Option<PathBuf> {
        let paths = self.world.files(self.nodes[node]).into_keys();
        (paths.map(PathBuf::from)).find(|it| {
            it.file_name()
                .unwrap()
                .to_string_lossy()
                .starts_with(prefix)
        })
    }

    fn lose_power(&mut self) {
        (1..=3).for_each(|node| {
            self.world
                .lose_power_leaving(self.nodes[node], Leaves::Nothing)
        });
        self.wait(15_000);
    }

    /// Flips a bit of the last entry, and the same bit of its parity.
    fn damage_newest_group(&mut self, node: usize) {
        let (machine, path) = (self.nodes[node], self.file(node, JOURNAL_PREFIX).unwrap());
        let bytes = self.world.written_bytes(machine, &path);
        let mut blocks = bytes.chunks(BLOCK);
        let parity = blocks.rposition(|it| it[..100] != [0; 100]).unwrap();
        for block in [parity - 1, parity] {
            let offset = (block * BLOCK + 50) as u64;
            assert!(self.world.rot_at(machine, &path, offset).is_some());
        }
    }

    fn start(&mut self, nodes: impl IntoIterator<Item = usize>) {
        (nodes.into_iter()).for_each(|node| self.world.start(self.nodes[node]));
        self.wait(15_000);
    }
}

/// The damaged node comes back first, and crashes once more before the others do.
#[test]
pub fn a_replica_with_an_uncertain_end_waits_for_the_others() {
    for damaged in 1..=3 {
        let (mut cluster, topic) = with_records(&[], &[1, 2, 3]);
        cluster.lose_power();
        cluster.damage_newest_group(damaged);
        cluster.start([damaged]);
        cluster.world.kill(cluster.nodes[damaged]);
        cluster.start([damaged]);
        cluster.start((1..=3).filter(|it| *it != damaged));
        assert_eq!(cluster.append(&topic), Ok(RECORDS));
        assert_eq!(cluster.leader_and_isr(&topic).1, [1, 2, 3]);
        assert_eq!(cluster.file(damaged, ENDS_IN_DOUBT), None);
    }
    // The quorum runs, and no replica does that the log could be compared with.
    for (damaged, other) in [(1, 2), (2, 1)] {
        let (mut cluster, topic) = with_records(&[], &[1, 2]);
        cluster.lose_power();
        cluster.damage_newest_group(damaged);
        cluster.start([damaged, 3]);
        cluster.wait(15_000);
        assert_eq!(cluster.leader_and_isr(&topic).0, -1);
        cluster.start([other]);
        assert_eq!(cluster.append(&topic), Ok(RECORDS));
    }
}

#[test]
fn a_cluster_goes_on_by_itself_if_all_its_replicas_have_uncertain_ends() {
    for replicas in [&[1, 2, 3][..], &[2]] {
        let (mut cluster, topic) = with_records(&[], replicas);
        cluster.lose_power();
        (replicas.iter()).for_each(|node| cluster.damage_newest_group(*node as usize));
        cluster.start(1..=3);
        assert_eq!(cluster.append(&topic), Ok(RECORDS - 1));
        assert_eq!(cluster.leader_and_isr(&topic).1, replicas);
    }
}

#[test]
fn a_journal_on_its_own_disk_brings_the_records_back() {
    let (mut cluster, topic) = with_records(&[APART], &[2]);
    assert!((cluster.file(2, JOURNAL_PREFIX)).is_some_and(|it| it.starts_with(APART.1)));
    cluster.lose_power();
    cluster.start(1..=3);
    assert_eq!(cluster.append(&topic), Ok(RECORDS));
}

/// The other replicas have the records.
#[test]
fn a_cluster_repairs_a_replica_that_has_lost_its_journal() {
    for (node, settings) in [(1, &[APART][..]), (3, &[])] {
        let (mut cluster, topic) = with_records(settings, &[1, 2, 3]);
        cluster.lose_power();
        for prefix in [JOURNAL_PREFIX, JOURNAL_MARKER_PREFIX] {
            let path = cluster.file(node, prefix).unwrap();
            assert!(cluster.world.lose_directory(cluster.nodes[node], &path));
        }
        cluster.start([node]);
        assert!(cluster.file(node, MAY_LACK_RECORDS).is_some());
        cluster.start((1..=3).filter(|it| *it != node));
        assert_eq!(cluster.append(&topic), Ok(RECORDS));
        assert_eq!(cluster.leader_and_isr(&topic).1, [1, 2, 3]);
        for prefix in [MAY_LACK_RECORDS, JOURNAL_LOSS_PREFIX] {
            assert_eq!(cluster.file(node, prefix), None);
        }
    }
}

#[test]
fn a_cluster_loses_nothing_if_all_nodes_start_without_the_disks_of_their_journals() {
    let (mut cluster, topic) = with_records(&[APART], &[1, 2, 3]);
    for (from, to) in [(APART.1, "/unmounted"), ("/unmounted", APART.1)] {
        cluster.lose_power();
        for node in 1..=3 {
            let machine = cluster.nodes[node];
            assert!((cluster.world).move_directory(machine, from.as_ref(), to.as_ref()));
        }
        cluster.start(1..=3);
        assert_eq!(
            cluster.append(&topic).ok(),
            (to == APART.1).then_some(RECORDS)
        );
    }
}

#[test]
fn an_only_replica_waits_until_an_operator_accepts_the_loss_of_its_journal() {
    let (mut cluster, topic) = with_records(&[APART], &[2]);
    cluster.lose_power();
    assert!((cluster.world).lose_directory(cluster.nodes[2], APART.1.as_ref()));
    cluster.start(1..=3);
    assert!(cluster.append(&topic).is_err());

    let (machine, mark) = (cluster.nodes[2], cluster.file(2, MAY_LACK_RECORDS).unwrap());
    let disk = cluster.world.env(machine).disk().clone();
    let accepting = async move {
        let log = mark.parent().unwrap();
        storage::write::journal::accept_losses(&disk, log.parent().unwrap(), &[log.into()]).await
    };
    cluster.world.block_on(machine, accepting).unwrap().unwrap();
    cluster.world.kill(machine);
    cluster.start([2]);
    assert!(cluster.append(&topic).is_ok());
    assert!(cluster.world.list(machine, APART.1.as_ref()).is_empty());
}

#[test]
fn logs_sync_their_own_files_while_the_disk_of_their_journal_hangs() {
    let (mut cluster, topic) = with_records(&[APART], &[2]);
    *cluster.descriptors[2].hung_dir.lock().unwrap() = Some(APART.1.into());
    let began = cluster.now_ms();
    for offset in RECORDS..2 * RECORDS {
        assert_eq!(cluster.append(&topic), Ok(offset));
    }
    assert!(cluster.now_ms() - began < 4_000);
    cluster.lose_power();
    *cluster.descriptors[2].hung_dir.lock().unwrap() = None;
    cluster.start(1..=3);
    assert_eq!(cluster.append(&topic), Ok(2 * RECORDS));
}
