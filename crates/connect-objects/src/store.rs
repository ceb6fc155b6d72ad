//! The store that a connector's settings name, and its requests.

use std::sync::Arc;
use std::time::Duration;

use connect::{Bytes, Context, Env, Error, Mistakes, Reach, Result, Setting, Settings};
use env::ObjectStore;
use env::objects::{ErrorKind, ObjectError, Refusal, RetryPolicy, Retrying};
use objects::Credentials;

pub(crate) const LOCATION: &str = "store.location";
pub(crate) const ENDPOINT: &str = "store.endpoint";
const CREDENTIALS: &str = "store.credentials";
pub(crate) const REGION: &str = "s3.region";
const ACCOUNT: &str = "azblob.account.name";

/// The scheme that a setting is for, the setting, and the variable that it is to the crate `objects`. A
/// variable that starts like another comes first.
const VARIABLES: [(&str, &str, &str); 12] = [
    ("s3", ENDPOINT, "AWS_ENDPOINT_URL_S3"),
    ("s3", ENDPOINT, "AWS_ENDPOINT_URL"),
    ("s3", REGION, "AWS_REGION"),
    ("s3", "aws.access.key.id", "AWS_ACCESS_KEY_ID"),
    ("s3", "aws.secret.access.key", "AWS_SECRET_ACCESS_KEY"),
    ("s3", "aws.session.token", "AWS_SESSION_TOKEN"),
    ("gs", ENDPOINT, "GOOGLE_BASE_URL"),
    (
        "gs",
        "gcs.credentials.path",
        "GOOGLE_APPLICATION_CREDENTIALS",
    ),
    ("az", ENDPOINT, "AZURE_STORAGE_ENDPOINT"),
    ("az", ACCOUNT, "AZURE_STORAGE_ACCOUNT"),
    ("az", "azblob.account.key", "AZURE_STORAGE_KEY"),
    ("az", "azblob.sas.token", "AZURE_STORAGE_SAS_TOKEN"),
];
/// The refusals that show a wrong key. A key that may only write gets another one.
const WRONG_KEY: [&str; 3] = [
    "InvalidAccessKeyId",
    "SignatureDoesNotMatch",
    "AuthenticationFailed",
];

/// Google asks an upload for this permission only if the object exists.
const GOOGLE_REPLACEMENT: &str = "storage.objects.delete";

const TIMEOUT: Duration = Duration::from_secs(20);
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(5);
/// An upload gets a further second for each such part.
const BYTES_PER_SECOND_MIN: usize = 256 << 10;

/// A resource that lets connectors use the cloud's role of the worker. Without it, they need keys.
#[derive(Clone, Copy, Debug)]
pub struct CloudRole;

/// A resource that opens the store of each task, whatever its settings name. Tests supply a simulated one.
#[derive(Clone)]
pub struct OwnStore<E>(pub Arc<dyn Fn(&E) -> Arc<dyn ObjectStore> + Send + Sync>);

pub(crate) fn settings() -> Vec<Setting> {
    vec![
        Setting::string(
            LOCATION,
            "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or a folder.",
        )
        .required(),
        Setting::string(ENDPOINT, "The URL of a service other than the cloud's own.")
            .reaches(Reach::Url),
        Setting::string(
            CREDENTIALS,
            "With role, the sink uses the role of the worker's machine or pod.",
        )
        .one_of(&["keys", "role"])
        .default("keys"),
        Setting::string(
            REGION,
            "The region of the bucket. The default is us-east-1.",
        )
        .check(check_label),
        Setting::string("aws.access.key.id", "The id of the key for S3.").login(),
        Setting::password("aws.secret.access.key", "The secret of that key."),
        Setting::password("aws.session.token", "The token of a temporary key."),
        Setting::string(
            "gcs.credentials.path",
            "The file of a Google service account.",
        )
        .key_file(),
        // The account selects a server of Azure, so a change needs the secrets again, as that of a port does.
        Setting::string(ACCOUNT, "The storage account in Azure.")
            .check(check_label)
            .reaches(Reach::Port),
        Setting::password("azblob.account.key", "The key of that account."),
        Setting::password(
            "azblob.sas.token",
            "A shared access signature in place of the key.",
        ),
    ]
}

/// Such a value becomes a part of a host's name.
fn check_label(text: &str) -> Result<(), String> {
    match text
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || it == b'-')
    {
        true => Ok(()),
        false => Err("It may have only letters, digits and dashes.".to_owned()),
    }
}

/// The scheme, which is `file` for a folder, and the rest.
fn location(settings: &Settings) -> (&str, &str) {
    let location = settings.string(LOCATION);
    location.split_once("://").unwrap_or(("file", location))
}

/// Confluent's sink uses the role if it has no key.
fn has_role(settings: &Settings) -> bool {
    let has_key = settings
        .optional("aws.access.key.id")
        .is_some_and(|it| !it.is_empty());
    let is_implied =
        settings.is_given(crate::s3_sink::BUCKET) && !has_key && !settings.is_given(CREDENTIALS);
    is_implied || settings.string(CREDENTIALS) == "role"
}

pub(crate) fn check(settings: &Settings) -> Mistakes {
    let has = |name: &str| settings.optional(name).is_some_and(|it| !it.is_empty());
    let has_role = has_role(settings);
    let (scheme, _) = location(settings);
    let keys: &[&str] = match scheme {
        "s3" => &["aws.access.key.id", "aws.secret.access.key"],
        "gs" => &["gcs.credentials.path"],
        "az" if has("azblob.sas.token") => &["azblob.sas.token"],
        "az" => &["azblob.account.key"],
        "file" if has_role => return Mistakes::of(CREDENTIALS, "A folder needs no role."),
        "file" => &[],
        _ => {
            return Mistakes::of(
                LOCATION,
                "It must start with s3://, gs:// or az://, or be a folder.",
            );
        }
    };
    let mut mistakes = Mistakes::default();
    for key in keys.iter().filter(|it| has(it) == has_role) {
        let message = match has_role {
            true => format!("This setting has no effect with {CREDENTIALS}=role."),
            false => {
                format!("A location with {scheme}:// needs this setting, or {CREDENTIALS}=role.")
            }
        };
        mistakes.add(*key, message);
    }
    if scheme == "az" && !has(ACCOUNT) {
        mistakes.add(ACCOUNT, "A location with az:// needs this setting.");
    }
    for name in self::settings()
        .iter()
        .map(|it| it.name)
        .filter(|it| has(it))
    {
        let mut uses = VARIABLES.iter().filter(|it| it.1 == name).peekable();
        if uses.peek().is_some() && uses.all(|it| it.0 != scheme) {
            mistakes.add(
                name,
                format!("This setting has no effect with this {LOCATION}."),
            );
        }
    }
    mistakes
}

#[derive(Clone)]
pub(crate) struct Store<E: Env> {
    objects: Arc<dyn ObjectStore>,
    clock: E::Clock,
}

impl<E: Env> Store<E> {
    /// Sends no request.
    pub fn open(context: &Context<E>) -> Result<Store<E>, Mistakes> {
        let objects = match context.resource::<OwnStore<E>>() {
            Ok(OwnStore(open)) => open(context.env()),
            Err(_) => open_named(context)?,
        };
        let clock = context.env().clock().clone();
        Ok(Store { objects, clock })
    }

    /// Finds a wrong key or bucket. A store that is down is no mistake.
    pub async fn validate(&self) -> Mistakes {
        let store = self.within(VALIDATION_TIMEOUT, Vec::new());
        let Err(error) = store.list("+", None).await else {
            return Mistakes::default();
        };
        let is_mistake = match error.kind {
            ErrorKind::Refused(Refusal::Credentials) => {
                WRONG_KEY.iter().any(|it| error.message.contains(it))
            }
            ErrorKind::Refused(_) => true,
            ErrorKind::NotFound | ErrorKind::OutcomeUnknown => false,
        };
        match is_mistake {
            true => Mistakes::of(
                LOCATION,
                format_args!("The store refuses: {}.", explain(&error)),
            ),
            false => Mistakes::default(),
        }
    }

    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<()> {
        let timeout = TIMEOUT + Duration::from_secs((bytes.len() / BYTES_PER_SECOND_MIN) as u64);
        let store = self.within(timeout, vec![Duration::from_millis(200)]);
        match store.put(key, bytes).await {
            // An earlier try has stored the file. Its name is that of no other content.
            Err(error) if error.message.contains(GOOGLE_REPLACEMENT) => Ok(()),
            other => {
                other.map_err(|error| failure(&error).context(format_args!("cannot upload {key}")))
            }
        }
    }

    /// It is also false if the credentials may only write.
    pub async fn is_known_to_have(&self, key: &str) -> Result<bool> {
        match self.within(TIMEOUT, Vec::new()).get(key, 0..1).await {
            Ok(_) => Ok(true),
            Err(error) if error.kind != ErrorKind::OutcomeUnknown => Ok(false),
            Err(error) => Err(failure(&error).context(format_args!("cannot look for {key}"))),
        }
    }

    fn within(&self, timeout: Duration, pauses: Vec<Duration>) -> Retrying<E::Clock> {
        Retrying::new(
            self.objects.clone(),
            self.clock.clone(),
            RetryPolicy { timeout, pauses },
        )
    }
}

fn open_named<E: Env>(context: &Context<E>) -> Result<Arc<dyn ObjectStore>, Mistakes> {
    let (settings, access) = (context.settings(), context.access());
    let (scheme, path) = location(settings);
    if scheme == "file" {
        let path = access
            .path(path)
            .map_err(|why| Mistakes::of(LOCATION, why))?;
        return Ok(Arc::new(objects::Folder::new(path)));
    }
    let credentials = match has_role(settings) {
        false => Credentials::Keys,
        _ if context.resource::<CloudRole>().is_ok() => Credentials::Role,
        _ => {
            let message = "The worker's role is not allowed. Give the connector keys, or start the workers with --allow-cloud-role.";
            return Err(Mistakes::of(CREDENTIALS, message));
        }
    };
    let variable = |name: &str| match VARIABLES.iter().find(|it| it.2 == name) {
        Some((_, setting, _)) => settings
            .optional(setting)
            .filter(|it| !it.is_empty())
            .map(str::to_owned),
        None if credentials == Credentials::Role => variable_of_role(name),
        None => None,
    };
    objects::open_if_allowed(settings.string(LOCATION), credentials, &variable, &|host| {
        access.host(host)
    })
    .map_err(|error| Mistakes::of(LOCATION, explain(&error)))
}

/// A cloud tells a pod where its credentials are, in variables such as `AWS_ROLE_ARN`.
#[allow(
    clippy::disallowed_methods,
    reason = "native: the operator has allowed the role of this process"
)]
fn variable_of_role(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn failure(error: &ObjectError) -> Error {
    match error.kind {
        ErrorKind::Refused(_) => Error::fatal(explain(error)),
        ErrorKind::NotFound | ErrorKind::OutcomeUnknown => Error::retriable(explain(error)),
    }
}

/// The store's advice names variables, where a connector has settings.
fn explain(error: &ObjectError) -> String {
    (VARIABLES.iter()).fold(error.to_string(), |text, (_, setting, variable)| {
        text.replace(variable, setting)
    })
}
