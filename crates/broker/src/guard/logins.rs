//! Ends the sessions whose password or delegation token is taken away.
//!
//! The publisher calls [`Logins::follow`] before any handler sees the new image. So a session has ended before the node
//! acknowledges the change, and it gets no record that is written afterwards.
//!
//! Only what is in the metadata can be taken away. The password with which nodes log in to each other is in their
//! settings, so no change of a user disconnects them. A node can also log in as a stored user, if the others have another
//! name in their settings. Its sessions then outlast a new password, which it gets only with its next start.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use env::Mutex;
use metadata::SecurityImage;
use security::sasl::Basis;
use tokio::sync::oneshot;

/// The connections of this node's listeners with SASL.
#[derive(Default)]
pub(crate) struct Logins(Mutex<State>);

#[derive(Default)]
struct State {
    /// At least as new as that of any handler.
    image: SecurityImage,
    /// By the number of the connection.
    sessions: BTreeMap<u64, Session>,
}

struct Session {
    basis: Option<Basis>,
    is_of_node: bool,
    is_spared: bool,
    is_revoked: bool,
    end: Option<oneshot::Sender<()>>,
}

/// Dropping it removes the connection.
pub(crate) struct Revocation {
    logins: Arc<Logins>,
    connection: u64,
    /// Is ready when the connection must be closed.
    pub ended: oneshot::Receiver<()>,
}

impl Logins {
    pub fn watch(self: &Arc<Logins>, connection: u64) -> Revocation {
        let (end, ended) = oneshot::channel();
        let session = Session {
            basis: None,
            is_of_node: false,
            is_spared: false,
            is_revoked: false,
            end: Some(end),
        };
        self.state().sessions.insert(connection, session);
        Revocation {
            logins: self.clone(),
            connection,
            ended,
        }
    }

    /// Notes a login that was checked against the image `used`. A newer image may have revoked it already.
    pub fn logged_in(&self, connection: u64, basis: Option<Basis>, used: Option<&SecurityImage>) {
        let state = &mut *self.state();
        let is_revoked = (basis.as_ref().zip(used))
            .is_some_and(|(basis, used)| used.revoked_in(&state.image).contains(basis));
        if let Some(session) = state.sessions.get_mut(&connection) {
            session.basis = basis;
            if is_revoked {
                session.revoke();
            }
        }
    }

    /// Notes that the connection has shown the right to act as a node.
    pub fn admit_node(&self, connection: u64) {
        if let Some(session) = self.state().sessions.get_mut(&connection) {
            session.is_of_node = true;
        }
    }

    pub fn follow(&self, image: &SecurityImage) {
        let state = &mut *self.state();
        let revoked = state.image.revoked_in(image);
        state.image = image.clone();
        if revoked.is_empty() {
            return;
        }
        let has_successor = |basis: &Basis| match basis {
            Basis::Password(user, hash) => image.credentials.contains_key(&(user.clone(), *hash)),
            Basis::Token(_) => false,
        };
        for session in state.sessions.values_mut() {
            let ends = |it| revoked.contains(it) && !(session.is_of_node && has_successor(it));
            if session.basis.as_ref().is_some_and(ends) {
                session.revoke();
            }
        }
    }

    /// Keeps a connection open while it changes its own password, so that it can get the response. Also returns whether
    /// the session was revoked meanwhile. The caller must then read no further request.
    pub async fn sparing<T>(&self, connection: u64, change: impl Future<Output = T>) -> (T, bool) {
        self.set_spared(connection, true);
        let result = change.await;
        (result, self.set_spared(connection, false))
    }

    fn set_spared(&self, connection: u64, is_spared: bool) -> bool {
        let mut state = self.state();
        state.sessions.get_mut(&connection).is_some_and(|it| {
            it.is_spared = is_spared;
            it.is_revoked
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl Session {
    fn revoke(&mut self) {
        (self.is_revoked, self.basis) = (true, None);
        if let Some(end) = self.end.take_if(|_| !self.is_spared) {
            let _ = end.send(());
        }
    }
}

impl Drop for Revocation {
    fn drop(&mut self) {
        self.logins.state().sessions.remove(&self.connection);
    }
}
