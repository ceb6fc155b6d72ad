//! Hands the messages of a shard to its partitions.

use env::Env;
use partition::{Follower, Input};
use types::{ErrorCode, TopicPartition};

use super::slots::{Hosted, Slot};
use super::work::Work;
use crate::message::{
    EpochAnswer, EpochQuery, Fetch, FetchAnswer, FetchPartition, OffsetAnswer, OffsetFound,
    OffsetQuery, Produce, ShardMessage,
};
use crate::partition::Partition;
use crate::read::offsets;
use crate::{Backlog, Shard, Standing};

impl<E: Env> Shard<E> {
    pub(crate) fn serve(&mut self, message: ShardMessage<E::Disk>) {
        match message {
            ShardMessage::Install(install) => self.install(install),
            ShardMessage::Delete(partition) => self.delete(partition),
            ShardMessage::Configure(partition, config) => match self.slots.get_mut(&partition) {
                Some(Slot::Open(hosted)) => hosted.partition.configure(&mut self.work, config),
                Some(Slot::Opening(opening)) => opening.install.config = config,
                Some(Slot::Offline(install, _) | Slot::Deleting(Some(install))) => {
                    install.config = config
                }
                Some(Slot::Deleting(None)) | None => {}
            },
            ShardMessage::Produce(batches) => batches.into_iter().for_each(|it| self.produce(it)),
            ShardMessage::RefusedForRoom(partition) => {
                if let Ok((partition, _)) = self.open_slot(&partition) {
                    partition.state.leave_isr_for_disk();
                }
            }
            ShardMessage::MakeRoom => self.make_room(),
            ShardMessage::Retain(id) => {
                if let Ok((partition, work)) = self.open_slot(&id)
                    && partition.delete_old_records(work)
                {
                    work.dirty.push(id);
                }
            }
            ShardMessage::Verified(asked, answer) => {
                if let Ok((hosted, work)) = self.hosted(&asked.partition) {
                    hosted.verified(work, *asked, answer);
                }
            }
            ShardMessage::Markers(orders) => {
                for order in orders {
                    match self.hosted(&order.partition) {
                        Ok((hosted, work)) => hosted.write_marker(work, order),
                        Err(error) => drop(order.reply.send(Err(error))),
                    }
                }
            }
            ShardMessage::Copy(order) => {
                let open = self.open_slot(&order.partition);
                let copied =
                    open.and_then(|(partition, work)| partition.copy_from_source(work, &order));
                let _ = order.reply.send(copied);
            }
            ShardMessage::Fetch(fetch) => self.fetch(fetch),
            ShardMessage::FollowerSynced(follower, partitions) => {
                self.follower_synced(follower, &partitions)
            }
            ShardMessage::ListOffsets(queries, reply) => {
                let answers = queries.iter().map(|query| self.look_up(query)).collect();
                let _ = reply.send(answers);
            }
            ShardMessage::EpochEnds(queries, reply) => {
                let answers = queries.iter().map(|query| self.epoch_end(query)).collect();
                let _ = reply.send(answers);
            }
            ShardMessage::DeleteRecords(orders) => {
                for order in orders {
                    match self.open_slot(&order.partition) {
                        Ok((partition, work)) => partition.delete_records(work, order),
                        Err(error) => drop(order.reply.send(Err(error))),
                    }
                }
            }
            ShardMessage::DeleteFromLogs(order) => match self.open_slot(&order.partition) {
                Ok((partition, work)) => partition.delete_from_logs(work, order),
                Err(error) => drop(order.reply.send(Err(error))),
            },
            ShardMessage::IsrChangeFailed(partition, partition_epoch) => {
                if let Ok((partition, work)) = self.open_slot(&partition) {
                    partition.step(work, Input::IsrChangeFailed { partition_epoch }, None);
                }
            }
            ShardMessage::Reopen(partition) => {
                if let Some(Slot::Open(hosted)) = self.slots.get_mut(&partition) {
                    hosted.partition.state.driver.reopen();
                    self.work.dirty.push(partition);
                }
            }
            ShardMessage::RollAbove(partition, bytes, reply) => {
                if let Ok((partition, work)) = self.open_slot(&partition) {
                    let _ = reply.send(partition.roll_above(work, bytes));
                }
            }
            ShardMessage::Describe(reply) => {
                let open = self.slots.values().filter_map(|slot| match slot {
                    Slot::Open(hosted) => Some((
                        hosted.partition.state.id,
                        hosted.partition.state.driver.log.size_bytes(),
                    )),
                    _ => None,
                });
                let _ = reply.send(open.collect());
            }
            ShardMessage::Backlogs(reply) => drop(reply.send(self.backlogs())),
            ShardMessage::Standings(reply) => drop(reply.send(self.standings())),
            ShardMessage::StableOffsets(partition, reply) => {
                let open = self.open_slot(&partition).ok();
                let _ = reply.send(open.and_then(|(it, _)| it.state.stable_offsets()));
            }
            ShardMessage::Sample(reply) => drop(reply.send(self.sample())),
            ShardMessage::Producers(partitions, reply) => {
                let states = partitions.into_iter().map(|id| {
                    let open = self.open_slot(&id);
                    (id, open.map(|(it, _)| it.state.replica.producers().clone()))
                });
                let _ = reply.send(states.collect());
            }
            ShardMessage::Ask(partition, question) => self.ask_later(partition, question),
            // Each coordinator then has a step, in which it reads the setting.
            ShardMessage::Trim => self.work.dirty.extend(self.slots.keys()),
            ShardMessage::ReadFailed(partition, fence, error) => {
                if let Ok((partition, work)) = self.open_slot(&partition) {
                    partition.read_failed(work, fence, &error);
                }
            }
            ShardMessage::IsOnline(partition, reply) => {
                let online = self.open_slot(&partition).and_then(|(it, _)| {
                    match it.state.replica.is_offline() {
                        true => Err(ErrorCode::KAFKA_STORAGE_ERROR),
                        false => Ok(()),
                    }
                });
                let _ = reply.send(online);
            }
            ShardMessage::FoundPointers(partition) => {
                if let Ok((partition, _)) = self.open_slot(&partition) {
                    partition.pointed.has_earlier = true;
                }
            }
            ShardMessage::Recovered(reply) => self.recovered = Some(reply),
            ShardMessage::Stop(reply) => self.stop(reply),
        }
    }

    /// The partition if it is open, with the shared state. Otherwise the error for the client.
    pub(crate) fn open_slot(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<(&mut Partition<E>, &mut Work<E>), ErrorCode> {
        let (hosted, work) = self.hosted(partition)?;
        Ok((&mut hosted.partition, work))
    }

    fn hosted(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<(&mut Hosted<E>, &mut Work<E>), ErrorCode> {
        match self.slots.get_mut(partition) {
            Some(Slot::Open(hosted)) => Ok((hosted, &mut self.work)),
            // Kafka returns the same error if it is not the leader yet. Java's consumer does not
            // know another suitable error in fetch responses, and fails after an unknown one.
            Some(Slot::Opening(_) | Slot::Deleting(_)) | None => {
                Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
            }
            Some(Slot::Offline(..)) => Err(ErrorCode::KAFKA_STORAGE_ERROR),
        }
    }

    fn backlogs(&self) -> Vec<Backlog> {
        let backlogs = self.slots.values().filter_map(|slot| match slot {
            Slot::Open(hosted) => hosted.partition.backlog(),
            _ => None,
        });
        backlogs.collect()
    }

    fn standings(&self) -> Vec<Standing> {
        let standings = self.slots.values().filter_map(|slot| match slot {
            Slot::Open(it) => Standing::of(&it.partition.state, it.partition.gate.is_empty()),
            _ => None,
        });
        standings.collect()
    }

    fn produce(&mut self, produce: Produce) {
        if let Some(Slot::Opening(opening)) = self.slots.get_mut(&produce.partition) {
            return opening.keep(&mut self.work, produce);
        }
        match self.hosted(&produce.partition) {
            Ok((hosted, work)) => hosted.produce(work, produce),
            Err(error) => produce.refuse(error),
        }
    }

    fn fetch(&mut self, fetch: Fetch<E::Disk>) {
        let mut budget = fetch.budget;
        let mut answers = Vec::with_capacity(fetch.partitions.len());
        for wanted in &fetch.partitions {
            let mut answer = match self.open_slot(&wanted.partition) {
                Ok((partition, work)) => partition.fetch(work, &fetch, wanted, budget),
                Err(error) => FetchAnswer::failed(wanted.index, error),
            };
            answer.bytes_max = wanted.bytes_max;
            budget.spend(&answer);
            answers.push(answer);
        }
        let _ = fetch.reply.send(answers);
    }

    fn follower_synced(&mut self, follower: Follower, partitions: &[FetchPartition]) {
        for wanted in partitions {
            if let Ok((partition, work)) = self.open_slot(&wanted.partition) {
                partition.follower_synced(work, follower, wanted);
            }
        }
    }

    fn look_up(&mut self, query: &OffsetQuery) -> OffsetAnswer<E::Disk> {
        let found = self.open_slot(&query.partition);
        let found = found.and_then(|(partition, work)| partition.look_up(work, query));
        let found = found.unwrap_or_else(OffsetFound::Error);
        OffsetAnswer {
            index: query.index,
            found,
        }
    }

    fn epoch_end(&mut self, query: &EpochQuery) -> EpochAnswer {
        match self.open_slot(&query.partition) {
            Ok((partition, _)) => offsets::epoch_end(&partition.state, query),
            Err(error) => EpochAnswer::failed(query.index, error),
        }
    }
}
