//! The order in which files are synced.
//!
//! Hundreds of logs can open files together: for a new topic, for new segments, or after a quiet time.
//! Logs that write all the time must not wait behind them. So the first sync of an open file takes turns
//! with the later syncs of others.

use std::collections::VecDeque;

#[derive(Debug)]
pub(super) struct Queue<T> {
    first: VecDeque<T>,
    later: VecDeque<T>,
    prefers_first: bool,
}

impl<T> Queue<T> {
    pub(super) fn new() -> Queue<T> {
        Queue {
            first: VecDeque::new(),
            later: VecDeque::new(),
            prefers_first: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.first.len() + self.later.len()
    }

    pub(super) fn push(&mut self, file: T, is_first: bool) {
        match is_first {
            true => self.first.push_back(file),
            false => self.later.push_back(file),
        }
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        self.prefers_first = !self.prefers_first;
        match self.prefers_first {
            true => self.first.pop_front().or_else(|| self.later.pop_front()),
            false => self.later.pop_front().or_else(|| self.first.pop_front()),
        }
    }

    pub(super) fn take_all(&mut self) -> Vec<T> {
        self.later.drain(..).chain(self.first.drain(..)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_kind_waits_behind_a_crowd_of_the_other() {
        for (files, order) in [("ABCDxy", "AxByCD"), ("wxyzAB", "AwBxyz")] {
            let mut queue = Queue::new();
            files
                .chars()
                .for_each(|it| queue.push(it, it.is_uppercase()));
            assert_eq!(String::from_iter(std::iter::from_fn(|| queue.pop())), order);
        }
    }
}
