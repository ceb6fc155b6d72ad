//! Chooses the faults of a test. They are the swarm's [`Fault`]s, and [`apply`] makes them happen.

use std::time::Duration;

use env::entropy::ChaCha8Rng;
use world::seed::Draw;
use world::{NodeId, World};

use super::STEP_MS;
use super::outage::Outage;
use super::service_faults::{Harm, ServiceFault};
use crate::faults::kinds::{
    CleanRestart, CutLink, DiskFull, HoldBack, Isolate, Kill, KillClient, Partition, Pause,
    PauseClient, PowerLoss, SlowDisk, StallDisk, WallJump,
};
use crate::faults::supervisor::Site;
use crate::faults::{Direction, Fault, Planned, Target, apply};

/// No fault but the [`Outage`] lasts longer.
pub(super) const SHORT_MS_MAX: u64 = 10_000;

/// The average time until the outage is planned, unless faults are rarer than that.
const OUTAGE_AFTER_MS: u64 = 10_000;

/// The kinds of faults that a test wants. The seed chooses their times and lengths.
///
/// They strike whenever simulated time passes, until [`Rig::heal_and_drain`](super::Rig::heal_and_drain).
/// They last up to ten seconds, and can overlap. A `machine` is a broker or a service. A method
/// with a `broker` makes the test fail if it gets a service.
///
/// If a service has a timeout of more than ten seconds, most runs also have one long fault. It
/// strikes while the service has records in hand, and outlasts one of its timeouts:
///
/// | Timeout | The test must ask for one of |
/// |---|---|
/// | session, transaction, record lock | [`pause`](Self::pause), [`partition`](Self::partition), [`bad_network`](Self::bad_network), [`all`](Self::all) |
/// | delivery | `partition`, `bad_network`, `all` |
/// | poll interval | `pause`, [`slow_disk`](Self::slow_disk), `all` |
///
/// The run shows the timeouts, so the test need not name them. Those above an hour are left out.
#[derive(Debug)]
pub struct Faults {
    /// Without a machine, the seed chooses one.
    wanted: Vec<(Kind, Option<NodeId>)>,
    every_ms: u64,
    dice: ChaCha8Rng,
    /// `None` if the test wants only short faults.
    outage_dice: Option<ChaCha8Rng>,
    pub(super) outage: Outage,
    /// The simulated time from which `at_ms` counts.
    pub(super) start_ms: Option<u64>,
    /// While a failure is shrunk, these faults replace those of the seed.
    pub(super) given: Option<Vec<Scheduled>>,
    /// The faults so far.
    pub(super) planned: Vec<Scheduled>,
    pub(super) have_ended: bool,
}

/// A fault and its time.
#[derive(Clone, Debug)]
pub(super) enum Scheduled {
    Swarm(Planned),
    Service(ServiceFault),
    /// From this time on, the outage waits for its moment.
    Outage {
        at_ms: u64,
        seed: u64,
    },
}

impl Scheduled {
    fn at_ms(&self) -> u64 {
        match self {
            Scheduled::Swarm(planned) => planned.at_ms,
            Scheduled::Service(fault) => fault.at_ms,
            Scheduled::Outage { at_ms, .. } => *at_ms,
        }
    }

    /// The services whose process, disk or links it changes, and for how long.
    fn disturbs(&self, site: &Site) -> (Vec<NodeId>, u64) {
        match self {
            Scheduled::Swarm(planned) => match planned.fault {
                Fault::KillClient(KillClient {
                    client,
                    down_ms: ms,
                })
                | Fault::PauseClient(PauseClient { client, ms })
                | Fault::Partition(Partition { client, ms, .. }) => (vec![site.client(client)], ms),
                Fault::Isolate(Isolate { ms, .. }) => (site.clients().clone(), ms),
                _ => (Vec::new(), 0),
            },
            Scheduled::Service(fault) => (vec![fault.machine], fault.ms),
            Scheduled::Outage { .. } => (Vec::new(), 0),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Kill,
    Pause,
    PowerLoss,
    Partition,
    SlowDisk,
    FullDisk,
    ClockJump,
    LeaderChange,
    BadNetwork,
    Any,
}

impl Faults {
    pub(super) fn new(world: &World) -> Faults {
        Faults {
            wanted: Vec::new(),
            every_ms: 5_000,
            dice: world.stream("rig", 0),
            outage_dice: Some(world.stream("outage", 0)),
            outage: Outage::default(),
            start_ms: None,
            given: None,
            planned: Vec::new(),
            have_ended: false,
        }
    }

    /// All faults below that the settings promise to survive, on all brokers. That leaves out power
    /// losses if a topic has `ottla.durability=replicated`. Services are killed and paused.
    pub fn all(&mut self) -> &mut Faults {
        self.want(Kind::Any, None)
    }

    /// The machine is killed, paused and cut off, loses power, and has a slow or a full disk.
    pub fn all_of(&mut self, machine: NodeId) -> &mut Faults {
        self.kill(machine).pause(machine).partition(machine);
        self.power_loss(machine)
            .slow_disk(machine)
            .full_disk(machine)
    }

    /// The process of a broker or a service is killed, and started again.
    pub fn kill(&mut self, machine: NodeId) -> &mut Faults {
        self.want(Kind::Kill, Some(machine))
    }

    /// The process of a broker or a service stands still, as in a long garbage collection.
    pub fn pause(&mut self, machine: NodeId) -> &mut Faults {
        self.want(Kind::Pause, Some(machine))
    }

    /// The machine loses power, and with it some of what it has not synced.
    pub fn power_loss(&mut self, machine: NodeId) -> &mut Faults {
        self.want(Kind::PowerLoss, Some(machine))
    }

    /// A broker is cut off from all other brokers and services, a service from all brokers.
    pub fn partition(&mut self, machine: NodeId) -> &mut Faults {
        self.want(Kind::Partition, Some(machine))
    }

    /// The machine's disk is slow, or stands still.
    pub fn slow_disk(&mut self, machine: NodeId) -> &mut Faults {
        self.want(Kind::SlowDisk, Some(machine))
    }

    /// The machine's disk is full.
    pub fn full_disk(&mut self, machine: NodeId) -> &mut Faults {
        self.want(Kind::FullDisk, Some(machine))
    }

    /// The broker's wall clock jumps forward or back, by up to a minute. It stays there.
    pub fn clock_jump(&mut self, broker: NodeId) -> &mut Faults {
        self.want(Kind::ClockJump, Some(broker))
    }

    /// The leader of a partition is restarted cleanly, as in an upgrade. In a cluster, another
    /// broker takes over. It can be a coordinator or the controller, too.
    pub fn leader_change(&mut self) -> &mut Faults {
        self.want(Kind::LeaderChange, None)
    }

    /// The link between a broker and a service or another broker is cut in one direction, or the
    /// messages of a broker come late.
    pub fn bad_network(&mut self) -> &mut Faults {
        self.want(Kind::BadNetwork, None)
    }

    /// Sets the average time between two faults. The default is five seconds, the least is 100 ms.
    pub fn every(&mut self, time: Duration) -> &mut Faults {
        self.every_ms = (time.as_millis() as u64).max(STEP_MS);
        self
    }

    /// Leaves out the long fault, so that each fault ends within ten seconds.
    pub fn only_short(&mut self) -> &mut Faults {
        self.outage_dice = None;
        self
    }

    fn want(&mut self, kind: Kind, machine: Option<NodeId>) -> &mut Faults {
        self.wanted.push((kind, machine));
        self
    }

    /// Plans the faults of the step that begins now. They strike in its first `within_ms`.
    pub(super) fn plan_step(&mut self, world: &mut World, site: &Site, within_ms: u64) {
        let Some(start_ms) = self.start_ms.filter(|_| !self.have_ended) else {
            return;
        };
        let now_ms = world.now_ns() / 1_000_000 - start_ms;
        for service in site.clients().iter() {
            self.outage.allow(*service, self.long_harms(*service));
        }
        let due: Vec<_> = if let Some(given) = &mut self.given {
            let is_due = |it: &mut Scheduled| it.at_ms() < now_ms + STEP_MS;
            given.extract_if(.., is_due).collect()
        } else {
            let both = [
                self.draw_outage(now_ms),
                self.draw_short(site, now_ms, within_ms),
            ];
            both.into_iter().flatten().collect()
        };
        for scheduled in due {
            let (services, ms) = scheduled.disturbs(site);
            let at_ms = scheduled.at_ms().max(now_ms);
            if !(self.outage).admit(&services, start_ms + now_ms, start_ms + at_ms + ms) {
                continue;
            }
            self.planned.push(scheduled.clone());
            let wait_ms = at_ms - now_ms;
            match scheduled {
                Scheduled::Swarm(planned) => site.later(world, wait_ms, move |world, site| {
                    apply(world, site, &planned)
                }),
                Scheduled::Service(fault) => {
                    site.later(world, wait_ms, move |world, site| fault.apply(world, site));
                }
                Scheduled::Outage { seed, .. } => self.outage.plan(start_ms + now_ms, seed),
            }
        }
    }

    /// The faults of a service that the test wants, and that can last long.
    fn long_harms(&self, service: NodeId) -> Vec<Harm> {
        let wanted = self.wanted.iter();
        let wanted = wanted.filter(|(_, machine)| machine.is_none_or(|it| it == service));
        let harms = wanted.flat_map(|(kind, _)| match kind {
            Kind::Pause => &[Harm::Pause][..],
            Kind::Partition | Kind::BadNetwork => &[Harm::CutOff],
            Kind::SlowDisk => &[Harm::StalledDisk],
            Kind::Any => &[Harm::Pause, Harm::CutOff],
            _ => &[],
        });
        harms.copied().collect()
    }

    fn draw_outage(&mut self, at_ms: u64) -> Option<Scheduled> {
        let dice = self.outage_dice.as_mut()?;
        let after_ms = self.every_ms.max(OUTAGE_AFTER_MS);
        (self.outage.is_needed() && dice.below(after_ms) < STEP_MS).then(|| Scheduled::Outage {
            at_ms,
            seed: dice.below(u64::MAX),
        })
    }

    fn draw_short(&mut self, site: &Site, now_ms: u64, within_ms: u64) -> Option<Scheduled> {
        if self.wanted.is_empty() || self.dice.below(self.every_ms) >= STEP_MS {
            return None;
        }
        let mut scheduled = self.draw(site);
        let (Scheduled::Swarm(Planned { at_ms, .. })
        | Scheduled::Service(ServiceFault { at_ms, .. })
        | Scheduled::Outage { at_ms, .. }) = &mut scheduled;
        *at_ms = now_ms + self.dice.below(within_ms);
        Some(scheduled)
    }

    /// The caller sets the time.
    fn draw(&mut self, site: &Site) -> Scheduled {
        let at_ms = 0;
        let swarm = |on, fault| Scheduled::Swarm(Planned { at_ms, on, fault });
        let dice = &mut self.dice;
        let (kind, machine) = match self.wanted[dice.index(self.wanted.len())] {
            (Kind::Any, _) => any(dice, site),
            wanted => wanted,
        };
        let ms_max = SHORT_MS_MAX >> dice.below(6);
        let ms = dice.between(1, ms_max);
        let broker = machine.map_or_else(|| dice.index(site.servers.len()), NodeId::index);
        let Some(server) = site.servers.get(broker) else {
            let client = site.clients().iter().position(|it| Some(*it) == machine);
            let client = client.expect("a fault needs a broker or a service");
            let harm = match kind {
                Kind::Kill => {
                    let down_ms = ms;
                    return swarm(Target::All, KillClient { client, down_ms }.into());
                }
                Kind::Pause => return swarm(Target::All, PauseClient { client, ms }.into()),
                Kind::PowerLoss => Harm::PowerLoss,
                Kind::Partition => Harm::CutOff,
                Kind::SlowDisk => Harm::StalledDisk,
                Kind::FullDisk => Harm::FullDisk,
                _ => panic!("{kind:?} is a fault of a broker, and not of a service"),
            };
            let machine = site.client(client);
            return Scheduled::Service(ServiceFault {
                at_ms,
                machine,
                harm,
                ms,
            });
        };
        let on = match kind {
            Kind::LeaderChange => Target::Leader(dice.index(1_000)),
            _ => Target::Nodes(vec![server.id.0]),
        };
        swarm(on, of_a_broker(dice, site, kind, ms))
    }

    /// The faults so far in words, each with its simulated time.
    pub(super) fn words(&self, world: &World, site: &Site) -> Vec<String> {
        let start_ms = self.start_ms.unwrap_or(0);
        let words = |scheduled: &Scheduled| {
            let at_ms = start_ms + scheduled.at_ms();
            let planned = match scheduled {
                Scheduled::Swarm(planned) => Planned {
                    at_ms,
                    ..planned.clone()
                },
                Scheduled::Service(fault) => return Some((at_ms, fault.words(world, start_ms))),
                Scheduled::Outage { .. } => return self.outage.words(world),
            };
            let text = planned.to_string();
            let text = match planned.fault {
                Fault::KillClient(KillClient { client, .. })
                | Fault::PauseClient(PauseClient { client, .. })
                | Fault::Partition(Partition { client, .. }) => {
                    text.replace("a client", &world.node_name(site.client(client)))
                }
                _ => text,
            };
            Some((at_ms, text))
        };
        let mut words: Vec<_> = self.planned.iter().filter_map(words).collect();
        words.sort_by_key(|(at_ms, _)| *at_ms);
        words.into_iter().map(|(_, text)| text).collect()
    }
}

/// A fault that the settings promise to survive. One in three hits a service.
fn any(dice: &mut ChaCha8Rng, site: &Site) -> (Kind, Option<NodeId>) {
    let services = site.clients().clone();
    if !services.is_empty() && dice.below(3) == 0 {
        let kind = [Kind::Kill, Kind::Pause][dice.index(2)];
        return (kind, Some(services[dice.index(services.len())]));
    }
    let mut kinds = vec![
        Kind::Kill,
        Kind::Pause,
        Kind::Partition,
        Kind::SlowDisk,
        Kind::FullDisk,
        Kind::ClockJump,
        Kind::LeaderChange,
        Kind::BadNetwork,
    ];
    let is_synced = site.history.topics().iter().all(|it| it.synced);
    kinds.extend(is_synced.then_some(Kind::PowerLoss));
    (kinds[dice.index(kinds.len())], None)
}

fn of_a_broker(dice: &mut ChaCha8Rng, site: &Site, kind: Kind, ms: u64) -> Fault {
    let (services, is_inward) = (site.clients().len(), dice.coin());
    match kind {
        Kind::Kill => Kill { down_ms: ms }.into(),
        Kind::Pause => Pause {
            ms,
            clock_goes_on: true,
        }
        .into(),
        Kind::PowerLoss => PowerLoss { down_ms: ms }.into(),
        Kind::Partition => Isolate {
            ms,
            direction: Direction::Both,
            from_clients: true,
        }
        .into(),
        Kind::SlowDisk if dice.coin() => StallDisk { ms }.into(),
        Kind::SlowDisk => SlowDisk {
            factor: dice.magnitude(2, 100),
            ms,
        }
        .into(),
        Kind::FullDisk => DiskFull { ms, bytes_left: 0 }.into(),
        Kind::ClockJump => WallJump {
            by_ms: dice.below(120_001) as i64 - 60_000,
        }
        .into(),
        Kind::LeaderChange => CleanRestart {
            down_ms: ms,
            patience_ms: 5_000,
        }
        .into(),
        Kind::BadNetwork if services > 0 && dice.below(3) > 0 => Partition {
            client: dice.index(services),
            ms,
            to_broker: is_inward,
            from_broker: !is_inward,
        }
        .into(),
        Kind::BadNetwork if site.servers.len() > 1 && dice.coin() => CutLink {
            ms,
            direction: [Direction::Out, Direction::In][usize::from(is_inward)],
            peer: dice.index(site.servers.len() - 1),
        }
        .into(),
        Kind::BadNetwork => HoldBack { ms }.into(),
        Kind::Any => unreachable!("`any` has chosen a kind"),
    }
}
