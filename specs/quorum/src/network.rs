//! Requests and answers between the nodes.

use kit::parts::id;
use raft::{Input, Reply, Request};

use super::node::Entry;
use super::{Route, State};

/// A request, and the node that waits for its answer, if any.
pub(super) type Asked = (Request, Option<usize>);

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) enum Message {
    Request {
        to: usize,
        asked: Asked,
    },
    /// `entries` are those of the fetched batches, or of the snapshot.
    Answer {
        to: usize,
        request: Request,
        reply: Reply,
        entries: Vec<Entry>,
    },
}

impl State {
    pub(super) fn routes(&self) -> impl Iterator<Item = (Route, &Request)> {
        self.nodes.iter().enumerate().flat_map(move |(from, node)| {
            node.outbox
                .iter()
                .enumerate()
                .flat_map(move |(index, (wanted, request))| {
                    (0..self.nodes.len())
                        .filter(move |to| *to != from && wanted.is_none_or(|it| it == id(*to)))
                        .map(move |to| (Route { from, index, to }, request))
                })
        })
    }

    pub(super) fn call(&mut self, Route { from, index, to }: Route) {
        let (_, request) = self.nodes[from].outbox.remove(index);
        let answers = self.receive(to, (request, Some(from)));
        self.deliver(answers);
    }

    pub(super) fn delay_request(&mut self, Route { from, index, to }: Route) {
        let asked = (self.nodes[from].outbox[index].1.clone(), None);
        self.late.push(Message::Request { to, asked });
    }

    pub(super) fn delay_answer(&mut self, Route { from, index, to }: Route) {
        let (_, request) = self.nodes[from].outbox.remove(index);
        let answers = self.receive(to, (request.clone(), Some(from)));
        self.late.extend(answers);
        self.run(from, Input::Unanswered { request });
    }

    /// Steps a replica, and delivers the answers that it gives.
    pub(super) fn run(&mut self, n: usize, input: Input) {
        let answers = self.step(n, input, &[]);
        self.deliver(answers);
    }

    pub(super) fn deliver(&mut self, messages: Vec<Message>) {
        for message in messages {
            let answers = match message {
                Message::Request { to, asked } => self.receive(to, asked),
                Message::Answer {
                    to,
                    request,
                    reply,
                    entries,
                } => self.step(to, Input::Reply { request, reply }, &entries),
            };
            self.deliver(answers);
        }
    }

    /// A fetch does not wait at the leader: its sender can send it later just as well.
    fn receive(&mut self, n: usize, asked: Asked) -> Vec<Message> {
        let (request, asking) = (asked.0.clone(), &mut self.nodes[n].asking);
        if asking.values().any(|it| *it == asked) {
            // One answer serves both. Otherwise retries would pile up at a slow disk without bound.
            return Vec::new();
        }
        let token = asking.last_key_value().map_or(0, |(last, _)| last + 1);
        asking.insert(token, asked);
        let mut answers = self.step(n, Input::Request { token, request }, &[]);
        if self.nodes[n].asking.contains_key(&token) {
            answers.extend(self.step(n, Input::FetchExpired { token }, &[]));
        }
        answers
    }

    /// A process has ended. It gets no more answers, and gives none.
    pub(super) fn close_connections(&mut self, n: usize) {
        self.late
            .retain(|it| !matches!(it, Message::Answer { to, .. } if *to == n));
        for node in self.nodes.iter_mut().filter(|it| !it.asking.is_empty()) {
            for (_, from) in node.asking.values_mut() {
                from.take_if(|from| *from == n);
            }
        }
        for (request, from) in std::mem::take(&mut self.nodes[n].asking).into_values() {
            if let Some(from) = from {
                self.run(from, Input::Unanswered { request });
            }
        }
    }
}
