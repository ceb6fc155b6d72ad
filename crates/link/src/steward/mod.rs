//! The steward of a link: what one broker does for the whole cluster.
//!
//! Each job is a task with a client of its own, so a slow one does not hold up a promotion.
//!
//! | Module | Contents |
//! |---|---|
//! | `topics` | creates the copies, and follows their partitions and settings |
//! | `rights`, `acls`, `users` | follows quotas, ACLs and users |
//! | `groups`, `offsets`, `moves` | holds groups, follows their offsets, and moves them here |
//! | `returns` | gives groups back to the source |
//! | `points` | advances the recovery point |
//! | `promotion` | checks, locks clients out of the source, and cancels |
//! | `aftermath` | locks clients out of a source that comes back, and finds records that only it has |
//! | `checks` | looks regularly for what stands in the way of a switch |
//! | `ends` | where the logs of the source end, and whether the copies have got there |
//! | `survey` | asks the brokers of this cluster |

pub(crate) mod acls;
pub(crate) mod groups;
pub(crate) mod offsets;
pub(crate) mod rights;
pub(crate) mod survey;
pub(crate) mod topics;
pub(crate) mod users;

mod aftermath;
mod checks;
mod ends;
mod moves;
mod points;
mod promotion;
mod returns;

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Mutex;
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::{ItemKind, ItemState, Link, Lockout};
use protocol::Str;
use protocol::ottla_describe_links_response::LinkReport;
use types::Mono;

use crate::site::{Owned, Site};
use crate::source::Source;

/// The most warnings that one job shows.
const WARNINGS_MAX: usize = 20;
/// A job rests so many times as long as it has worked, so that a large source gets few requests.
const REST_FACTOR: i64 = 2;
const REST_MS_MAX: i64 = 10_000;

pub(crate) struct Steward {
    desk: Desk,
    _jobs: Vec<Owned>,
}

/// What the jobs share.
#[derive(Clone)]
struct Desk {
    site: Site,
    board: Arc<Mutex<Board>>,
}

/// Why some topics should not be switched. The empty name stands for all. `--force` overrules that.
type Objections = BTreeMap<Str, String>;

#[derive(Default)]
struct Board {
    warnings: BTreeMap<&'static str, Vec<String>>,
    objections: BTreeMap<&'static str, Objections>,
    /// When the source had the offsets that the groups have here.
    offsets_at: Option<Mono>,
    /// When the last round began that has held all groups of the source.
    groups_at: Option<Mono>,
    /// The same for the permissions.
    rights_at: Option<Mono>,
    active_groups: Vec<Str>,
    /// What the last check has found in the way of a switch, and when.
    blockers: Option<(Vec<Str>, Mono)>,
}

/// One round of a job.
struct Round<'a> {
    desk: &'a Desk,
    source: &'a mut Source,
    image: Arc<Image>,
    link: Arc<Link>,
    warnings: Vec<String>,
    /// The pause after this round, unless it has taken long.
    rest_ms: i64,
}

/// Work that is repeated. An error becomes a warning, like the others of its round.
trait Job: Default + Send + 'static {
    const NAME: &'static str;
    const REST_MS: i64;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>>;

    /// Whether new metadata end its pause.
    fn is_woken(before: &Image, now: &Image, link: &Link) -> bool {
        before.links().get(link.id) != now.links().get(link.id)
    }
}

impl Steward {
    pub fn start(site: &Site) -> Steward {
        let desk = Desk {
            site: site.clone(),
            board: Arc::default(),
        };
        let jobs = vec![
            desk.start::<topics::Topics>(),
            desk.start::<rights::Rights>(),
            desk.start::<groups::Groups>(),
            desk.start::<points::Points>(),
            desk.start::<checks::Checks>(),
            desk.start::<promotion::Promotions>(),
            desk.start::<aftermath::Aftermath>(),
        ];
        Steward { desk, _jobs: jobs }
    }

    pub fn add_to(&self, report: &mut LinkReport) {
        let board = self.desk.board.lock();
        // All jobs have the same words for a source that is down.
        let warnings = std::collections::BTreeSet::from_iter(board.warnings.values().flatten());
        report.is_steward = true;
        report.warnings = warnings.into_iter().map(Str::from).collect();
        report.offsets_age_ms = board
            .offsets_at
            .map_or(-1, |it| self.desk.site.ms_since(it));
        let objections = board.objections.values().flatten();
        report.objections = objections
            .map(|(topic, why)| format!("{topic} {why}").into())
            .collect();
        if let Some((blockers, at)) = &board.blockers {
            (report.blockers, report.checked_ms) = (blockers.clone(), self.desk.site.ms_since(*at));
        }
        report.active_groups = board.active_groups.clone();
    }
}

impl Desk {
    fn start<J: Job>(&self) -> Owned {
        self.site.spawn("link-steward", self.clone().repeat::<J>())
    }

    async fn repeat<J: Job>(self) {
        let (site, mut job, mut source) = (&self.site, J::default(), Source::default());
        loop {
            let ((image, link), began) = (site.look().await, site.now());
            let mut round = Round {
                desk: &self,
                source: &mut source,
                image,
                link,
                warnings: Vec::new(),
                rest_ms: J::REST_MS,
            };
            let failure = job.run(&mut round).await.err();
            let Round {
                image,
                link,
                mut warnings,
                mut rest_ms,
                ..
            } = round;
            if let Some(why) = failure {
                source.change_broker();
                warnings.splice(..0, (!is_done(&image, &link)).then_some(why));
            } else if rest_ms == J::REST_MS {
                rest_ms = rest_ms.max(REST_MS_MAX.min(REST_FACTOR * site.ms_since(began)));
            }
            warnings.truncate(WARNINGS_MAX);
            self.show(J::NAME, &link, warnings);
            site.await_image(rest_ms, |now| J::is_woken(&image, now, &link))
                .await;
        }
    }

    fn object(&self, job: &'static str, objections: Objections) {
        self.board.lock().objections.insert(job, objections);
    }

    fn show(&self, job: &'static str, link: &Link, warnings: Vec<String>) {
        let mut board = self.board.lock();
        let is_known = |warning| board.warnings.values().flatten().any(|it| it == warning);
        for warning in warnings.iter().filter(|it| !is_known(*it)) {
            tracing::warn!(event = "link_warning", link = %link.name, "{warning}");
        }
        board.warnings.insert(job, warnings);
    }
}

/// Whether the link needs nothing more of its source, which may be shut down for good.
fn is_done(image: &Image, link: &Link) -> bool {
    let links = image.links();
    let mut topics = image.topics_of_link(link.id);
    links.is_finished(link)
        && topics.all(|(_, it)| {
            it.phase.is_switched() && it.terms.is_unfenced == (it.lockout == Lockout::None)
        })
        && (links.items_of(link.id, ItemKind::Group)).all(|(_, it)| it == ItemState::Moved)
}

/// The names of the link's topics.
fn topic_names(image: &Image, link: &Link) -> Vec<Str> {
    let topics = image.topics_of_link(link.id);
    topics.map(|(topic, _)| topic.name.clone()).collect()
}
