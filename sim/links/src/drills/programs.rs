//! A bank that writes transfers, and two groups that read them.
//!
//! | Program | Work |
//! |---|---|
//! | tellers | write each transfer to `debits` and `credits`, in one transaction |
//! | the group `books` | copies `debits` to `totals`, exactly once |
//! | the group `audit` | reads `credits` |

use client::ProducerRecord;
use env::{Env, Spawner};

use crate::applications::number;
use crate::board::{Stage, User};
use crate::sites::Side;

pub(super) const DEBITS: &str = "debits";
pub(super) const CREDITS: &str = "credits";
pub(super) const TOTALS: &str = "totals";
pub(super) const TOPICS: [(&str, i32); 3] = [(DEBITS, 2), (CREDITS, 1), (TOTALS, 2)];
pub(super) const AUDIT: &str = "audit";
const BOOKS: &str = "books";
pub(super) const GROUPS: [&str; 2] = [AUDIT, BOOKS];

/// Programs that run against one cluster until they are stopped.
#[derive(Clone)]
pub(super) struct Crew {
    user: User,
    side: Side,
    number: u64,
}

impl Crew {
    fn new(user: &User, side: Side) -> Crew {
        let notes = &mut user.board.lock().drills;
        notes.crews += 1;
        notes.wanted.insert(notes.crews);
        Crew {
            user: user.clone(),
            side,
            number: notes.crews,
        }
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let Crew { user, number, .. } = self.clone();
        *user.board.lock().drills.running.entry(number).or_default() += 1;
        self.user.env.spawner().spawn("program", async move {
            work.await;
            *user.board.lock().drills.running.entry(number).or_default() -= 1;
        });
    }

    pub fn bank(user: &User, side: Side) -> Crew {
        let crew = Crew::new(user, side);
        (0..2).for_each(|id| crew.spawn(crew.clone().tell(id)));
        crew.spawn(crew.clone().keep_books());
        crew
    }

    pub fn audit(user: &User, side: Side) -> Crew {
        let crew = Crew::new(user, side);
        crew.spawn(crew.clone().read_credits(true));
        crew
    }

    /// The same in a rehearsal, where it does not count what it reads.
    pub fn trial(user: &User, side: Side) -> Crew {
        let crew = Crew::new(user, side);
        crew.spawn(crew.clone().read_credits(false));
        crew
    }

    pub async fn stop(&self) {
        self.user.board.lock().drills.wanted.remove(&self.number);
        self.user
            .wait("programs to stop", |it| {
                it.drills.running[&self.number] == 0
            })
            .await;
    }

    fn runs(&self) -> bool {
        self.user.board.lock().drills.wanted.contains(&self.number)
    }

    async fn tell(self, id: u64) {
        let (user, mut below) = (&self.user, self.user.dice("teller", 10 * self.number + id));
        let runs = || self.runs() && user.stage() < Stage::Quiet;
        while runs() {
            user.sleep(200).await;
            let Ok(mut producer) = user
                .client(self.side)
                .transactional_producer(&format!("teller-{id}"))
                .await
            else {
                continue;
            };
            while runs() {
                user.sleep(below(600)).await;
                let Ok(transaction) = producer.begin().await else {
                    break;
                };
                let value = {
                    let notes = &mut user.board.lock().drills;
                    notes.transfers += 1;
                    notes.transfers
                };
                for (topic, partition) in [(DEBITS, below(2) as i32), (CREDITS, 0)] {
                    drop(
                        transaction
                            .send(
                                ProducerRecord::new(topic, value.to_string()).partition(partition),
                            )
                            .await,
                    );
                }
                user.sleep(below(100) << below(5)).await;
                if below(5) == 0 {
                    drop(transaction.abort().await);
                } else if transaction.commit().await.is_ok() {
                    user.board.lock().drills.recent.insert(value);
                }
            }
        }
    }

    async fn keep_books(self) {
        let user = &self.user;
        while self.runs() {
            user.sleep(200).await;
            let client = user.client(self.side);
            let Ok(mut producer) = client.transactional_producer(BOOKS).await else {
                continue;
            };
            let group = client.group(BOOKS).from_earliest().manual_commit();
            let mut member = group.subscribe([DEBITS]).expect("the options are valid");
            while self.runs() {
                let batch = match member.next_until(user.sleep(500)).await {
                    Ok(Some(batch)) => batch,
                    Ok(None) => continue,
                    Err(_) => break,
                };
                let Ok(transaction) = producer.begin().await else {
                    break;
                };
                for it in batch.iter() {
                    let total = ProducerRecord::new(TOTALS, it.value.clone().unwrap_or_default());
                    drop(
                        transaction
                            .send(total.partition((it.offset.0 % 2) as i32))
                            .await,
                    );
                }
                if let Err(error) = batch.commit_in(transaction).await {
                    tracing::debug!("books cannot commit: {error}");
                    break;
                }
            }
            drop(member.close().await);
        }
    }

    async fn read_credits(self, counts: bool) {
        let user = &self.user;
        while self.runs() {
            user.sleep(200).await;
            let group = user
                .client(self.side)
                .group(AUDIT)
                .from_earliest()
                .manual_commit();
            let mut member = group.subscribe([CREDITS]).expect("the options are valid");
            while self.runs() {
                let records = match member.next_until(user.sleep(500)).await {
                    Ok(Some(batch)) => batch.to_vec(),
                    Ok(None) => continue,
                    Err(_) => break,
                };
                if counts {
                    let values = records.iter().map(|it| number(it.value.as_deref()));
                    user.board.lock().drills.audited.extend(values);
                }
                if member.member().commit_positions().await.is_ok() && counts {
                    user.board.lock().drills.audit_offset =
                        records.last().map_or(0, |it| it.offset.0 + 1);
                }
            }
            drop(member.close().await);
        }
    }
}
