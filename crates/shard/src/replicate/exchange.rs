//! One fetch of a follower on the wire, with the requests that follow it before its answer.

use std::sync::Arc;

use env::{Clock, Either, Env, race};
use flow::wait::rare_pause;
use peers::{Link, LinkError};
use protocol::{FetchRequest, FetchResponse, Str};
use tokio::sync::mpsc;
use types::{ErrorCode, sometimes};

use super::unanswered::Wait;

const VERSION: i16 = 18;

pub(super) struct Exchange<E: Env> {
    pub env: E,
    pub wait: Arc<Wait>,
    pub link: Option<Link<E>>,
    pub dialer: channel::Dialer,
    pub address: Option<(Str, u16)>,
    pub request: FetchRequest,
    pub timeout_ms: i64,
    /// What comes too late is dropped. The next fetch of its partitions says the same.
    pub follow_ups: mpsc::UnboundedReceiver<FollowUp>,
}

pub(super) enum FollowUp {
    /// It gets no answer, and the fetch goes on waiting.
    Report(Box<FetchRequest>),
    /// An empty fetch, which makes the leader answer both at once.
    Interrupt,
}

impl<E: Env> Exchange<E> {
    pub async fn run(mut self) -> Result<(Link<E>, FetchResponse), LinkError> {
        let (env, clock) = (&self.env, self.env.clock());
        let mut link = match (self.link, self.address) {
            (Some(link), _) => link,
            (None, Some((host, port))) => Link::connect(env, &self.dialer, &host, port).await?,
            (None, None) => {
                return Err(failure(
                    "it has no listener of the name in inter.broker.listener.name",
                ));
            }
        };
        rare_pause(env, "fetch is late", 20).await;
        let deadline = clock
            .mono()
            .after_ms(self.timeout_ms + i64::from(self.request.max_wait_ms));
        link.send(&self.request, VERSION, deadline).await?;
        let mut interrupts = 0;
        let response = loop {
            let got_a_part = || self.wait.restart(clock.mono());
            let answer = link.receive_in_parts::<FetchRequest>(VERSION, deadline, got_a_part);
            match race(self.follow_ups.recv(), answer).await {
                Either::First(Some(FollowUp::Report(report))) => {
                    sometimes!(Common: "a follower reports a sync while its fetch is under way");
                    link.send_one_way(&*report, VERSION, deadline).await?;
                }
                Either::First(Some(FollowUp::Interrupt)) => {
                    sometimes!(Common: "a follower interrupts its waiting fetch");
                    link.send(&FetchRequest::default(), VERSION, deadline)
                        .await?;
                    interrupts += 1;
                }
                Either::First(None) => return Err(LinkError::Closed),
                Either::Second(response) => break response?,
            }
        };
        for _ in 0..interrupts {
            link.receive::<FetchRequest>(VERSION, deadline).await?;
        }
        rare_pause(env, "answer to fetch is late", 20).await;
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => {
                self.wait.restart(clock.mono());
                Ok((link, response))
            }
            error => Err(failure(&error.to_string())),
        }
    }
}

fn failure(reason: &str) -> LinkError {
    std::io::Error::other(reason).into()
}
