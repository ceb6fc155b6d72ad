//! Opens connections.

use std::io;
use std::sync::Arc;

use env::{Env, Network};
use types::Mono;

use crate::Credentials;
use crate::tls::{self, Reader, TlsConnector, Writer};

/// How to get into a listener. The default is PLAINTEXT.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    pub tls: Option<Arc<dyn TlsConnector>>,
    pub sasl: Option<Arc<Credentials>>,
}

/// A connection that is ready for requests.
pub struct Channel<E: Env> {
    pub reader: Reader<E>,
    pub writer: Writer<E>,
    /// From then on, the next request has to wait for another login (KIP-368).
    pub login_due: Option<Mono>,
}

impl Dialer {
    /// Connects, and logs in. It has no time limit.
    ///
    /// # Errors
    /// [`io::ErrorKind::PermissionDenied`] if a side does not accept the other.
    pub async fn dial<E: Env>(
        &self,
        env: &E,
        host: &str,
        port: u16,
        client_id: &str,
    ) -> io::Result<Channel<E>> {
        let socket = env.network().connect(host, port).await?;
        let (mut reader, mut writer) = tls::connect::<E>(socket, host, self.tls.as_deref()).await?;
        let login_due = match &self.sasl {
            Some(sasl) => {
                Box::pin(sasl.login(env, client_id).run(&mut reader, &mut writer)).await?
            }
            None => None,
        };
        Ok(Channel {
            reader,
            writer,
            login_due,
        })
    }
}
