//! Assigns tasks evenly, and leaves them where their state is.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Str;

use super::layout::Layout;
use super::{Role, Streams, Task};
use crate::incremental::balance::balance;
use crate::incremental::{Group, Targets, Units};

/// Members are indexes into the lists.
struct Assignor<'a> {
    processes: Vec<&'a Str>,
    previous: BTreeMap<&'a Task, Vec<usize>>,
    loads: Vec<usize>,
    targets: Vec<Units<Streams>>,
}

pub(super) fn assign(group: &Group<Streams>, layout: &Layout, standbys: usize) -> Targets<Streams> {
    let mut assignor = Assignor {
        processes: group
            .members
            .values()
            .map(|member| &member.process_id)
            .collect(),
        previous: BTreeMap::new(),
        loads: vec![0; group.members.len()],
        targets: vec![BTreeSet::new(); group.members.len()],
    };
    for (member, id) in group.members.keys().enumerate() {
        for task in group
            .targets
            .get(id)
            .into_iter()
            .flat_map(|target| target.iter())
        {
            assignor.previous.entry(task).or_default().push(member);
        }
    }
    let tasks = |is_stateful| -> Vec<Task> {
        (layout
            .tasks
            .iter()
            .filter(|(_, tasks)| tasks.is_stateful == is_stateful))
        .flat_map(|(id, tasks)| {
            (0..tasks.count).map(move |index| Task::new(Role::Active, id, index))
        })
        .collect()
    };
    // Stateful tasks are balanced by themselves. The others are cheap to move, and fill the gaps.
    let stateful = tasks(true);
    let owners = assignor.place_active(&stateful);
    assignor.place_active(&tasks(false));
    assignor.place_standbys(&stateful, &owners, standbys);
    group
        .members
        .keys()
        .cloned()
        .zip(assignor.targets)
        .collect()
}

impl Assignor<'_> {
    fn previous(&self, task: &Task, role: Role) -> Vec<usize> {
        self.previous
            .get(&Task {
                role,
                ..task.clone()
            })
            .cloned()
            .unwrap_or_default()
    }

    /// Returns the owner of each task.
    fn place_active(&mut self, tasks: &[Task]) -> Vec<usize> {
        let members: Vec<usize> = (0..self.loads.len()).collect();
        let running: Vec<Option<usize>> = tasks
            .iter()
            .map(|task| self.previous(task, Role::Active).pop())
            .collect();
        running
            .iter()
            .flatten()
            .for_each(|member| self.loads[*member] += 1);
        let mut owners = running.clone();
        for (task, owner) in tasks
            .iter()
            .zip(&mut owners)
            .filter(|(_, owner)| owner.is_none())
        {
            *owner = self
                .previous(task, Role::Standby)
                .into_iter()
                .min_by_key(|member| self.loads[*member]);
            owner.iter().for_each(|member| self.loads[*member] += 1);
        }
        // A member with too many tasks first gives up those that it does not run yet.
        let rank = |unit: usize| running[unit].map_or(i32::MAX, |_| tasks[unit].partition);
        balance(&mut owners, &members, &mut self.loads, rank);
        let owners: Vec<usize> = owners.into_iter().flatten().collect();
        for (task, owner) in tasks.iter().zip(&owners) {
            self.targets[*owner].insert(task.clone());
        }
        owners
    }

    /// Each copy of a task is in another process.
    fn place_standbys(&mut self, tasks: &[Task], owners: &[usize], standbys: usize) {
        let copies = BTreeSet::from_iter(&self.processes).len().min(standbys + 1);
        let total = self.loads.iter().sum::<usize>() + tasks.len() * copies.saturating_sub(1);
        let share = total.div_ceil(self.loads.len().max(1));
        let mut hosts: Vec<Vec<&Str>> = owners
            .iter()
            .map(|owner| vec![self.processes[*owner]])
            .collect();
        let mut by_load: BTreeSet<(usize, usize)> = self.loads.iter().copied().zip(0..).collect();
        for keeps_state in [true, false] {
            for (task, hosts) in tasks.iter().zip(&mut hosts) {
                while hosts.len() < copies {
                    let is_elsewhere = |member: &usize| !hosts.contains(&self.processes[*member]);
                    let member = if keeps_state {
                        let had_it = Role::ALL
                            .into_iter()
                            .flat_map(|role| self.previous(task, role));
                        had_it
                            .filter(|member| self.loads[*member] < share)
                            .find(is_elsewhere)
                    } else {
                        by_load.iter().map(|(_, member)| *member).find(is_elsewhere)
                    };
                    let Some(member) = member else { break };
                    by_load.remove(&(self.loads[member], member));
                    self.loads[member] += 1;
                    by_load.insert((self.loads[member], member));
                    hosts.push(self.processes[member]);
                    self.targets[member].insert(Task {
                        role: Role::Standby,
                        ..task.clone()
                    });
                }
            }
        }
    }
}
