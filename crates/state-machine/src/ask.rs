//! Requests to a core. Each type of request has its own type of answer.
//!
//! To add a request, implement [`Ask`] for a type, and add a line to the
//! [`requests!`](crate::requests) table of the core.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;

use types::Now;

use crate::{Decision, StateMachine, Ticket};

/// A request that the core `M` decides on.
pub trait Ask<M: StateMachine>: Sized {
    type Answer;

    /// Decides on the request. `to` gets the answer now or with a later decision.
    fn decide(self, with: With<'_, M>, to: ReplyTo<Self>);
}

/// The arguments of [`Ask::decide`].
pub struct With<'a, M: StateMachine> {
    /// The replayed state.
    pub core: &'a M,
    /// State that is lost when the leader changes.
    pub soft: &'a mut M::Soft,
    pub now: Now,
    pub out: &'a mut Decision<M::Record, M::Response>,
}

/// A request whose answer is a variant of `Response`. Implemented by
/// [`requests!`](crate::requests).
pub trait Kind<Response>: Sized {
    type Answer;

    /// Converts the answer into the enum of all answers.
    fn wrap(answer: Self::Answer) -> Response;

    /// Converts it back. `None` if it is the answer to another type of request.
    fn unwrap(response: Response) -> Option<Self::Answer>;
}

/// Identifies the request that an answer belongs to.
pub struct ReplyTo<R> {
    ticket: Ticket,
    kind: PhantomData<fn(R)>,
}

impl<R> ReplyTo<R> {
    #[must_use]
    pub fn new(ticket: Ticket) -> ReplyTo<R> {
        ReplyTo {
            ticket,
            kind: PhantomData,
        }
    }
}

impl<R> Copy for ReplyTo<R> {}

impl<R> Clone for ReplyTo<R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R> PartialEq for ReplyTo<R> {
    fn eq(&self, other: &Self) -> bool {
        self.ticket == other.ticket
    }
}

impl<R> Eq for ReplyTo<R> {}

impl<R> Hash for ReplyTo<R> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.ticket.hash(state);
    }
}

impl<R> fmt::Debug for ReplyTo<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.ticket.fmt(f)
    }
}

impl<Record, Response> Decision<Record, Response> {
    /// Adds the answer to a request.
    pub fn answer<R: Kind<Response>>(&mut self, to: ReplyTo<R>, answer: R::Answer) {
        self.replies.push((to.ticket, R::wrap(answer)));
    }
}

/// Generates the enums `Request` and `Response` of a core. Its [`Decision::orders`] follow `=>`.
#[macro_export]
macro_rules! requests {
    ($core:ty: $($name:ident($request:ty),)* $(=> $order:ident($work:ty),)*) => {
        /// A request of any type.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(missing_docs, reason = "each is the request of that name")]
        pub enum Request {
            $($name($request),)*
        }

        /// The answer to the [`Request`] with the same name.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(missing_docs, reason = "each is the answer to the request of that name")]
        pub enum Response {
            $($name(<$request as $crate::Ask<$core>>::Answer),)*
            $($order($work),)*
        }

        impl Request {
            pub(crate) fn decide(self, with: $crate::With<'_, $core>, ticket: $crate::Ticket) {
                match self {
                    $(Request::$name(request) => {
                        $crate::Ask::decide(request, with, $crate::ReplyTo::new(ticket));
                    })*
                }
            }
        }

        $(
            impl From<$request> for Request {
                fn from(request: $request) -> Request {
                    Request::$name(request)
                }
            }

            impl $crate::Kind<Response> for $request {
                type Answer = <$request as $crate::Ask<$core>>::Answer;

                fn wrap(answer: Self::Answer) -> Response {
                    Response::$name(answer)
                }

                fn unwrap(response: Response) -> Option<Self::Answer> {
                    match response {
                        Response::$name(answer) => Some(answer),
                        _ => None,
                    }
                }
            }
        )*
    };
}
