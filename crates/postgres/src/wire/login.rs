//! Opens a connection: TLS, the settings of the session, and authentication.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use channel::Stream;
use connect::{Context, Env, Settings};
use env::{Connection as _, Either, Entropy, Network};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::message::{backend, frontend};
use rand_core::Rng;
use security::Secret;
use security::sasl::scram::{self, Hash};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Connection, Failure, Malformed, Reader, Result};
use crate::database::{self, HOST, NAME, PASSWORD, PORT, TLS_MODE, USER};

const LOGIN_TIME_MAX: Duration = Duration::from_secs(60);
const SCRAM: &str = "SCRAM-SHA-256";

/// These fix the text format of values.
const SESSION: [(&str, &str); 9] = [
    ("application_name", "ottla-connect"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, YMD"),
    ("IntervalStyle", "iso_8601"),
    ("TimeZone", "UTC"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
    ("lc_monetary", "C"),
    ("standard_conforming_strings", "on"),
];

/// A snapshot may take hours, and the source has its own time limits. A policy of row security shall cause an
/// error, and not hide rows.
const READING: [(&str, &str); 10] = [
    ("client_min_messages", "warning"),
    ("default_transaction_isolation", "read committed"),
    ("idle_session_timeout", "0"),
    ("jit", "off"),
    ("lock_timeout", "0"),
    ("quote_all_identifiers", "off"),
    ("search_path", "pg_catalog"),
    ("row_security", "off"),
    ("statement_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
];

/// A task that hangs must release its locks, because its successor waits for them.
const WRITING: [(&str, &str); 2] = [
    ("idle_in_transaction_session_timeout", "120s"),
    ("default_transaction_isolation", "read committed"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Reading,
    /// As `Reading`, but with the server's own `lc_monetary`, which says what the digits of `money` mean.
    Inspection,
    Replication,
    Writing,
}

impl Connection {
    pub async fn open<E: Env>(context: &Context<E>, purpose: Purpose) -> Result<Connection> {
        let result = match env::race(log_in(context, purpose), context.sleep(LOGIN_TIME_MAX)).await
        {
            Either::First(result) => result,
            Either::Second(()) => Err(Failure::retriable("the server does not respond")),
        };
        let settings = context.settings();
        let (host, port) = (settings.string(HOST), settings.int(PORT));
        result.map_err(|failure| failure.context(format_args!("cannot log in to {host}:{port}")))
    }

    async fn authenticate(
        &mut self,
        settings: &Settings,
        nonce: String,
        is_encrypted: bool,
    ) -> Result<()> {
        let password = || {
            let missing = || {
                Failure::fatal(format_args!(
                    "the server asks for a password. Set {PASSWORD}"
                ))
            };
            settings.optional(PASSWORD).ok_or_else(missing)
        };
        let (method, data) = self.challenge().await?;
        let offers_scram = data.split(|it| *it == 0).any(|it| it == SCRAM.as_bytes());
        match method {
            0 => return Ok(()),
            3 if is_encrypted && database::verifies_server(settings) => {
                frontend::password_message(password()?.as_bytes(), &mut self.output)?
            }
            3 => {
                return Err(Failure::fatal(format_args!(
                    "the server asks for a plain password, which only a verified server with TLS gets. Set \
                     {TLS_MODE}=verify-full or database.sslrootcert, or choose scram-sha-256 in pg_hba.conf"
                )));
            }
            5 => {
                let salt = data.try_into().map_err(|_| Malformed)?;
                let hash = md5_hash(
                    settings.string(USER).as_bytes(),
                    password()?.as_bytes(),
                    salt,
                );
                frontend::password_message(hash.as_bytes(), &mut self.output)?;
            }
            10 if offers_scram => self.scram(password()?, nonce).await?,
            _ => {
                return Err(Failure::fatal(
                    "the server asks for a method that this connector lacks. Choose scram-sha-256 in pg_hba.conf",
                ));
            }
        }
        self.send().await?;
        self.expect_challenge(0).await.map(drop)
    }

    async fn scram(&mut self, password: &str, nonce: String) -> Result<()> {
        // The server takes the user from the startup message.
        let (client, first) = scram::Client::begin(Hash::Sha256, "", false, nonce);
        frontend::sasl_initial_response(SCRAM, first.as_bytes(), &mut self.output)?;
        self.send().await?;
        let challenge = self.expect_challenge(11).await?;
        // The server has normalized the password in the same way, unless it has a prohibited character.
        let password = stringprep::saslprep(password).unwrap_or(password.into());
        let salted = |salt: &_| Hash::Sha256.salted_password(&Secret::new(&*password), salt);
        let (proof, expected) = client.prove(&challenge, salted).map_err(Failure::fatal)?;
        frontend::sasl_response(proof.as_bytes(), &mut self.output)?;
        self.send().await?;
        match self.expect_challenge(12).await? == expected.expose() {
            true => Ok(()),
            false => Err(Failure::fatal(
                "the server has not proved that it knows the password",
            )),
        }
    }

    async fn expect_challenge(&mut self, expected: u32) -> Result<Vec<u8>> {
        let (step, data) = self.challenge().await?;
        Ok((step == expected).then_some(data).ok_or(Malformed)?)
    }

    async fn challenge(&mut self) -> Result<(u32, Vec<u8>)> {
        let frame = self.receive().await?;
        if frame.tag != backend::AUTHENTICATION_TAG {
            return Err(Malformed.into());
        }
        let mut reader = Reader(&frame.body);
        Ok((reader.u32()?, reader.0.to_vec()))
    }
}

async fn log_in<E: Env>(context: &Context<E>, purpose: Purpose) -> Result<Connection> {
    let settings = context.settings();
    let (stream, is_encrypted) = dial(context).await?;
    let sleeper = context.clone();
    let mut connection = Connection {
        stream,
        input: BytesMut::new(),
        output: BytesMut::new(),
        sleep: Box::new(move |duration| Box::pin(sleeper.sleep(duration))),
        limit: None,
        warnings: Vec::new(),
    };

    let mut parameters = vec![
        ("user", settings.string(USER)),
        ("database", settings.string(NAME)),
    ];
    parameters.extend(SESSION);
    parameters.retain(|(name, _)| purpose != Purpose::Inspection || *name != "lc_monetary");
    parameters.extend(if purpose == Purpose::Writing {
        &WRITING[..]
    } else {
        &READING[..]
    });
    parameters.extend((purpose == Purpose::Replication).then_some(("replication", "database")));
    frontend::startup_message(parameters, &mut connection.output).map_err(Failure::fatal)?;
    connection.send().await?;

    let mut random = [0; 18];
    let (entropy, clock) = (context.env().entropy(), context.env().clock());
    entropy
        .stream("postgres-nonce", env::Clock::mono(clock).0)
        .fill_bytes(&mut random);
    connection
        .authenticate(settings, scram::nonce(random), is_encrypted)
        .await?;
    connection.rows().await?;

    let facts = "SELECT current_setting('server_version_num'), current_setting('server_encoding')";
    let facts = connection.query_one(facts).await?;
    let version: u32 = facts.get(0)?;
    if version < 150_000 {
        return Err(Failure::fatal(
            "this connector needs PostgreSQL 15 or later",
        ));
    }
    if purpose != Purpose::Writing {
        if version >= 170_000 {
            connection.query("SET transaction_timeout = 0").await?;
        }
        // Such a database holds any bytes. The server would end the stream at the first that are not UTF-8.
        if facts.optional(1) == Some("SQL_ASCII") {
            connection.query("SET client_encoding = SQL_ASCII").await?;
        }
    }
    Ok(connection)
}

/// Also returns whether the stream is encrypted.
async fn dial<E: Env>(context: &Context<E>) -> Result<(Box<dyn Stream>, bool)> {
    let (settings, tls) = (context.settings(), database::tls(context)?);
    let (host, port) = (settings.string(HOST), settings.int(PORT) as u16);
    let (reader, writer) = context.env().network().connect(host, port).await?.split();
    let mut stream: Box<dyn Stream> = Box::new(tokio::io::join(reader, writer));
    let Some(tls) = tls else {
        return Ok((stream, false));
    };
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    stream.write_all(&request).await?;
    // Only one byte is read, so that nothing unencrypted can pass for a part of the session.
    match stream.read_u8().await? {
        b'S' => match tls.connect(host, stream).await {
            Ok(stream) => Ok((stream, true)),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                Err(Failure::fatal(error))
            }
            Err(error) => Err(error.into()),
        },
        b'N' if matches!(settings.string(TLS_MODE), "allow" | "prefer") => Ok((stream, false)),
        b'N' => Err(Failure::fatal(format_args!(
            "the server has no TLS, but {TLS_MODE} demands it"
        ))),
        _ => Err(Failure::retriable(
            "the server is overloaded, or is not PostgreSQL",
        )),
    }
}
