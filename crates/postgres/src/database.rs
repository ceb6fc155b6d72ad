//! The settings with which both connectors reach a database, and what they need for TLS.

use std::sync::Arc;

use channel::TlsConnector;
use connect::{Context, Env, Error, Mistakes, Reach, Result, Setting, Settings};

use crate::wire::Failure;

/// Makes TLS connections, which only native code can. A worker provides it as a resource.
#[derive(Clone, Copy, Debug)]
pub struct Tls(pub fn(&TlsSettings) -> Result<Arc<dyn TlsConnector>, String>);

/// What [`Tls`] needs. The files have the format PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// What to check of the server's certificate.
    pub verify: Verify,
    /// The file of the trusted authorities. Without it, those of the operating system count.
    pub authorities: Option<String>,
    /// The files of the client's certificate and key.
    pub identity: Option<(String, String)>,
}

/// What a client checks of a server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verify {
    /// Any certificate is accepted.
    Nothing,
    /// A trusted authority must have issued it.
    Issuer,
    /// It must also name the host.
    IssuerAndHost,
}

pub(crate) const HOST: &str = "database.hostname";
pub(crate) const PORT: &str = "database.port";
pub(crate) const NAME: &str = "database.dbname";
pub(crate) const USER: &str = "database.user";
pub(crate) const PASSWORD: &str = "database.password";
pub(crate) const TLS_MODE: &str = "database.sslmode";
const AUTHORITIES: &str = "database.sslrootcert";
const CERTIFICATE: &str = "database.sslcert";
const KEY: &str = "database.sslkey";

pub(crate) fn settings() -> [Setting; 12] {
    [
        Setting::string(HOST, "The host of the server.")
            .required()
            .reaches(Reach::Host),
        Setting::int(PORT, "The port of the server.")
            .range(1, 65_535)
            .default(5432)
            .reaches(Reach::Port),
        Setting::string(NAME, "The name of the database.").required(),
        Setting::string(USER, "The role to log in as.")
            .required()
            .login(),
        Setting::password(PASSWORD, "The password of the role."),
        Setting::string(
            TLS_MODE,
            "Whether to use TLS, and what to verify, as in libpq.",
        )
        .one_of(&[
            "disable",
            "allow",
            "prefer",
            "require",
            "verify-ca",
            "verify-full",
        ])
        .notes(&["allow"], "The connector tries TLS first, as with prefer.")
        .default("prefer")
        // It decides which servers get the password, so a change needs the password again, as that of a port does.
        .reaches(Reach::Port),
        Setting::string(AUTHORITIES, "A PEM file with the trusted authorities.").certificate_file(),
        Setting::string(CERTIFICATE, "A PEM file with the client's certificate.")
            .certificate_file(),
        Setting::string(KEY, "A PEM file with the client's key.").key_file(),
        Setting::password(
            "database.sslpassword",
            "It must be empty, because the key must not be encrypted.",
        )
        .check(|text| match text {
            "" => Ok(()),
            _ => Err(
                "Ottla reads only keys without a password. Decrypt the key with openssl pkey."
                    .into(),
            ),
        }),
        Setting::string(
            "database.sslfactory",
            "A class of Java's driver. Only database.sslmode says what is verified.",
        )
        .one_of(&[
            "org.postgresql.ssl.NonValidatingFactory",
            "org.postgresql.ssl.LibPQFactory",
            "org.postgresql.ssl.DefaultJavaSSLFactory",
        ])
        .notes(
            &[],
            "It has no effect. Only database.sslmode says what is verified.",
        ),
        Setting::boolean("database.tcpKeepAlive", "A setting of Java's driver.").notes(
            &[],
            "It has no effect. The connector notices a dead connection by itself.",
        ),
    ]
}

pub(crate) fn check(settings: &Settings) -> Mistakes {
    let mut mistakes = Mistakes::default();
    for (name, other) in [(CERTIFICATE, KEY), (KEY, CERTIFICATE)] {
        if settings.optional(name).is_none() && settings.optional(other).is_some() {
            mistakes.add(name, format_args!("This setting is required with {other}."));
        }
    }
    for name in [AUTHORITIES, CERTIFICATE] {
        if settings.optional(name).is_some() && settings.string(TLS_MODE) == "disable" {
            mistakes.add(
                name,
                format_args!("This setting has no effect, because {TLS_MODE} is disable."),
            );
        }
    }
    mistakes
}

/// Blames a setting for a refused login. A server that is down is no mistake, because tasks wait for it.
pub(crate) fn blame(failure: &Failure) -> Mistakes {
    let setting = match failure.code() {
        _ if failure.is_retriable() => return Mistakes::default(),
        "28P01" => PASSWORD,
        "28000" | "42501" => USER,
        "3D000" => NAME,
        _ => HOST,
    };
    Mistakes::of(setting, failure)
}

/// Whether a TLS connection proves who the server is. With `verify-ca` alone, any public certificate passes.
pub(crate) fn verifies_server(settings: &Settings) -> bool {
    settings.string(TLS_MODE) == "verify-full" || settings.optional(AUTHORITIES).is_some()
}

/// `None` if the connection shall not try TLS.
pub(crate) fn tls<E: Env>(context: &Context<E>) -> Result<Option<Arc<dyn TlsConnector>>> {
    let settings = context.settings();
    let path = |name| settings.optional(name).map(str::to_owned);
    let mode = settings.string(TLS_MODE);
    let tls = match (mode, context.resource::<Tls>()) {
        ("disable", _) | ("allow" | "prefer", Err(_)) => return Ok(None),
        (_, tls) => tls?,
    };
    let authorities = path(AUTHORITIES);
    let verify = match mode {
        "verify-full" => Verify::IssuerAndHost,
        _ if mode == "verify-ca" || authorities.is_some() => Verify::Issuer,
        _ => Verify::Nothing,
    };
    let identity = path(CERTIFICATE).zip(path(KEY));
    tls.0(&TlsSettings {
        verify,
        authorities,
        identity,
    })
    .map(Some)
    .map_err(Error::fatal)
}
