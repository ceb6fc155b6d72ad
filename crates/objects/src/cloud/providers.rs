//! The variables of each cloud.
//!
//! A builder of the library that has no keys falls back to the cloud's metadata address. So each function here fails before it
//! builds, unless it has keys or the caller allows roles.

use env::objects::{ErrorKind, ObjectError, Refusal};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureAccessKey, AzureConfigKey, AzureCredential, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use reqwest::Url;

use super::azure::{BlobDeleter, SharedKey};
use super::roles::{self, Source};
use super::transport::Transport;
use super::{Connection, Service};
use crate::{Credentials, misconfigured};

/// What differs between the clouds.
pub(crate) struct Provider {
    pub(super) scheme: &'static str,
    pub(super) connect: fn(&Settings<'_>) -> Result<Connection, ObjectError>,
    /// The variables that name another endpoint. The first that is set counts, and messages name the last.
    pub(super) endpoint_variables: &'static [&'static str],
    /// The variable that names a file of authorities in place of the machine's.
    pub(super) authorities_variable: Option<&'static str>,
    /// The variables whose values no message may show.
    pub(super) secret_variables: &'static [&'static str],
    /// What to check after a refusal of the credentials.
    pub(super) credentials: &'static str,
    /// What to check after another refusal.
    pub(super) address: &'static str,
    /// Whether the library leaves an object out of a listing if its key is the prefix.
    pub(super) omits_key_equal_to_prefix: bool,
    /// The headers in which the service numbers its responses.
    pub(super) request_id_headers: &'static [&'static str],
    /// The error code for an object that its bucket lacks.
    pub(super) missing_object_code: &'static str,
}

pub(crate) static AMAZON: Provider = Provider {
    scheme: "s3",
    connect: amazon,
    endpoint_variables: &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"],
    authorities_variable: Some("AWS_CA_BUNDLE"),
    secret_variables: &["AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
    credentials: "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY",
    address: "AWS_REGION and AWS_ENDPOINT_URL",
    omits_key_equal_to_prefix: false,
    // Google also serves the API of S3.
    request_id_headers: &["x-amz-request-id", "x-guploader-uploadid"],
    missing_object_code: "NoSuchKey",
};

pub(crate) static GOOGLE: Provider = Provider {
    scheme: "gs",
    connect: google,
    endpoint_variables: &["GOOGLE_BASE_URL"],
    authorities_variable: None,
    secret_variables: &["GOOGLE_BEARER_TOKEN"],
    credentials: "GOOGLE_APPLICATION_CREDENTIALS or GOOGLE_BEARER_TOKEN",
    address: "the name of the bucket and GOOGLE_BASE_URL",
    omits_key_equal_to_prefix: false,
    request_id_headers: &["x-guploader-uploadid"],
    missing_object_code: "NoSuchKey",
};

pub(crate) static AZURE: Provider = Provider {
    scheme: "az",
    connect: azure,
    endpoint_variables: &["AZURE_STORAGE_ENDPOINT"],
    authorities_variable: None,
    secret_variables: &[
        "AZURE_STORAGE_KEY",
        "AZURE_STORAGE_SAS_TOKEN",
        "AZURE_CLIENT_SECRET",
    ],
    credentials: "AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN or AZURE_CLIENT_SECRET",
    address: "AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_ENDPOINT",
    omits_key_equal_to_prefix: true,
    request_id_headers: &["x-ms-request-id"],
    missing_object_code: "BlobNotFound",
};

const OR_ROLE: &str = "to use the role of this machine or pod, choose the credentials `role`";

pub(super) struct Settings<'a> {
    pub provider: &'static Provider,
    pub url: String,
    pub bucket: &'a str,
    pub credentials: Credentials,
    pub variables: &'a dyn Fn(&str) -> Option<String>,
    pub check_host: &'a dyn Fn(&str) -> Result<(), String>,
}

impl Settings<'_> {
    /// An empty variable counts as missing. A value that comes from a file can end with its line break.
    pub fn get(&self, name: &str) -> Option<String> {
        let value = (self.variables)(name)?;
        Some(value.trim_end_matches(['\r', '\n']).to_owned()).filter(|it| !it.is_empty())
    }

    fn missing(&self, names: &str, remedy: &str) -> ObjectError {
        misconfigured(format!("{} needs the variable {names}", self.url), remedy)
    }

    /// Fails if the variable `name` is set, and one of `others` is not.
    pub fn require_with(&self, name: &str, others: &[&str]) -> Result<(), ObjectError> {
        let missing = others.iter().find(|it| self.get(it).is_none());
        match missing.filter(|_| self.get(name).is_some()) {
            Some(other) => Err(self.missing(other, &format!("set it, or unset {name}"))),
            None => Ok(()),
        }
    }

    fn require_role(&self, keys: &str) -> Result<(), ObjectError> {
        match self.credentials {
            Credentials::Role => Ok(()),
            Credentials::Keys => Err(self.missing(keys, &format!("set it; {OR_ROLE}"))),
        }
    }

    /// The endpoint that a variable names, without a `/` at its end.
    fn endpoint(&self) -> Option<String> {
        let mut names = self.provider.endpoint_variables.iter();
        let endpoint = names.find_map(|name| self.get(name))?;
        Some(endpoint.trim_end_matches('/').to_owned())
    }

    /// `endpoint` is the URL of the bucket.
    fn transport(&self, endpoint: &str, source: Source) -> Result<Transport, ObjectError> {
        let is_plain = |it: &Url| {
            matches!(it.scheme(), "http" | "https")
                && (it.username(), it.password()) == ("", None)
                && (it.query(), it.fragment()) == (None, None)
        };
        let Some(endpoint) = Url::parse(endpoint).ok().filter(is_plain) else {
            // The endpoint can have a password.
            return Err(misconfigured(
                format!(
                    "the endpoint of {} is not the address of a bucket",
                    self.url
                ),
                format!(
                    "check {}; write an endpoint as https://HOST:PORT",
                    self.provider.address
                ),
            ));
        };
        (self.check_host)(endpoint.host_str().unwrap_or_default())
            .map_err(|why| ObjectError::new(ErrorKind::Refused(Refusal::Request), why))?;
        Transport::new(self, &endpoint, source)
    }

    /// The library's error is not shown, because it can quote a key.
    fn built(
        &self,
        service: object_store::Result<impl Service>,
    ) -> Result<Connection, ObjectError> {
        let service = service.map_err(|error| {
            let why = match pki::web::root_cause(&error).downcast_ref::<std::io::Error>() {
                Some(io) => format!("cannot be read: {io}"),
                None => "are malformed, or of a kind that Ottla does not know".to_owned(),
            };
            let remedy = format!("check {}", self.provider.credentials);
            misconfigured(format!("the credentials for {} {why}", self.url), remedy)
        })?;
        Ok(Connection {
            service: Box::new(service),
            deleter: None,
        })
    }
}

/// [`env::objects::Retrying`] repeats requests, in a way that the simulator can run.
fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}

fn amazon(settings: &Settings<'_>) -> Result<Connection, ObjectError> {
    use AmazonS3ConfigKey as Key;
    refuse_directory_bucket(settings.bucket, settings.endpoint().as_deref())?;
    let region = (settings.get("AWS_REGION"))
        .or_else(|| settings.get("AWS_DEFAULT_REGION"))
        .unwrap_or_else(|| "us-east-1".to_owned());
    let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    let missing = keys.map(|name| Some(name).filter(|it| settings.get(it).is_none()));
    let mut builder = AmazonS3Builder::new();
    let (credentials, source) = match missing {
        [None, None] => {
            let variables = [
                ("AWS_ACCESS_KEY_ID", Key::AccessKeyId),
                ("AWS_SECRET_ACCESS_KEY", Key::SecretAccessKey),
                ("AWS_SESSION_TOKEN", Key::Token),
            ];
            let given = variables.map(|(name, key)| Some((key, settings.get(name)?)));
            (given.into_iter().flatten().collect(), Source::Plain)
        }
        [Some(_), Some(_)] if settings.credentials == Credentials::Role => {
            let sts = format!("https://sts.{region}.{}", amazon_domain(&region));
            roles::amazon(settings, sts)?
        }
        [Some(name), _] | [_, Some(name)] => {
            let remedy = format!(
                "set it; `eval $(aws configure export-credentials --format env)` does so for a profile; {OR_ROLE}"
            );
            return Err(settings.missing(name, &remedy));
        }
    };
    for (key, value) in credentials {
        builder = builder.with_config(key, value);
    }
    for name in ["AWS_SERVER_SIDE_ENCRYPTION", "AWS_SSE_KMS_KEY_ID"] {
        if let Some(value) = settings.get(name) {
            // The library exports no other name for these keys.
            let key = name
                .to_lowercase()
                .parse()
                .expect("the library knows the key");
            builder = builder.with_config(key, value);
        }
    }
    check_encryption(settings)?;
    let endpoint = amazon_url(settings.endpoint(), &region, settings.bucket);
    let builder = builder
        .with_http_connector(settings.transport(&endpoint, source)?)
        .with_retry(no_retries())
        .with_region(region)
        .with_bucket_name(settings.bucket)
        // With this style, the library adds nothing to the endpoint.
        .with_virtual_hosted_style_request(true)
        .with_endpoint(endpoint)
        // Not every compatible service has DeleteObjects.
        .with_disable_bulk_delete(true);
    settings.built(builder.build())
}

/// Such a bucket has its own hosts and sessions, and lists only prefixes that end with `/`.
fn refuse_directory_bucket(bucket: &str, endpoint: Option<&str>) -> Result<(), ObjectError> {
    let has_suffix = bucket.ends_with("--x-s3") || bucket.ends_with("--xa-s3");
    match has_suffix && endpoint.is_none_or(|it| it.contains(".amazonaws.")) {
        true => Err(misconfigured(
            format!(
                "{bucket} is a directory bucket (S3 Express One Zone), which Ottla does not support"
            ),
            "use a general purpose bucket",
        )),
        false => Ok(()),
    }
}

fn check_encryption(settings: &Settings<'_>) -> Result<(), ObjectError> {
    let has_key = settings.get("AWS_SSE_KMS_KEY_ID").is_some();
    match (
        settings.get("AWS_SERVER_SIDE_ENCRYPTION").as_deref(),
        has_key,
    ) {
        (Some("aws:kms" | "aws:kms:dsse"), _) | (Some("AES256") | None, false) => Ok(()),
        _ => Err(misconfigured(
            "the variables name no valid encryption",
            "set AWS_SERVER_SIDE_ENCRYPTION to AES256, aws:kms or aws:kms:dsse; only the last two take AWS_SSE_KMS_KEY_ID",
        )),
    }
}

fn amazon_url(endpoint: Option<String>, region: &str, bucket: &str) -> String {
    let host = format!("s3.{region}.{}", amazon_domain(region));
    match endpoint {
        Some(endpoint) => format!("{endpoint}/{bucket}"),
        // Amazon's certificate does not cover a host name with more dots.
        None if bucket.contains('.') => format!("https://{host}/{bucket}"),
        None => format!("https://{bucket}.{host}"),
    }
}

/// Amazon's separate clouds have their own domains.
fn amazon_domain(region: &str) -> &'static str {
    let domains = [
        ("cn-", "amazonaws.com.cn"),
        ("eusc-", "amazonaws.eu"),
        ("eu-isoe-", "cloud.adc-e.uk"),
        ("us-iso-", "c2s.ic.gov"),
        ("us-isob-", "sc2s.sgov.gov"),
        ("us-isof-", "csp.hci.ic.gov"),
    ];
    let own = domains.iter().find(|(start, _)| region.starts_with(start));
    own.map_or("amazonaws.com", |it| it.1)
}

fn google(settings: &Settings<'_>) -> Result<Connection, ObjectError> {
    let mut builder = GoogleCloudStorageBuilder::new();
    if let Some(token) = settings.get("GOOGLE_BEARER_TOKEN") {
        builder = builder.with_bearer_token(token);
    } else if let Some(path) = settings.get("GOOGLE_APPLICATION_CREDENTIALS") {
        builder = builder.with_application_credentials(path);
    } else {
        settings.require_role(GOOGLE.credentials)?;
    }
    let endpoint =
        (settings.endpoint()).unwrap_or_else(|| "https://storage.googleapis.com".to_owned());
    let bucket_url = format!("{endpoint}/{}", settings.bucket);
    let builder = builder
        .with_http_connector(settings.transport(&bucket_url, roles::google(settings))?)
        .with_retry(no_retries())
        .with_bucket_name(settings.bucket)
        .with_base_url(&endpoint)
        .with_disable_bulk_delete(true);
    settings.built(builder.build())
}

fn azure(settings: &Settings<'_>) -> Result<Connection, ObjectError> {
    use AzureConfigKey as Key;
    let account = settings.get("AZURE_STORAGE_ACCOUNT").ok_or_else(|| {
        settings.missing(
            "AZURE_STORAGE_ACCOUNT",
            "set it to the name of the storage account",
        )
    })?;
    let has = |name| settings.get(name).is_some();
    // With a named type, the library tries no other one.
    let (kind, source) = if has("AZURE_STORAGE_KEY") {
        ("access_key", Source::Plain)
    } else if has("AZURE_STORAGE_SAS_TOKEN") {
        ("sas_token", Source::Plain)
    } else if has("AZURE_CLIENT_SECRET") {
        settings.require_with(
            "AZURE_CLIENT_SECRET",
            &["AZURE_CLIENT_ID", "AZURE_TENANT_ID"],
        )?;
        ("client_secret", Source::Plain)
    } else {
        settings.require_role(AZURE.credentials)?;
        roles::azure(settings)?
    };
    let mut builder = MicrosoftAzureBuilder::new().with_credential_type(kind);
    for (name, key) in [
        ("AZURE_STORAGE_KEY", Key::AccessKey),
        ("AZURE_STORAGE_SAS_TOKEN", Key::SasKey),
        ("AZURE_CLIENT_ID", Key::ClientId),
        ("AZURE_CLIENT_SECRET", Key::ClientSecret),
        ("AZURE_TENANT_ID", Key::AuthorityId),
        ("AZURE_AUTHORITY_HOST", Key::AuthorityHost),
        ("AZURE_FEDERATED_TOKEN_FILE", Key::FederatedTokenFile),
        ("IDENTITY_ENDPOINT", Key::MsiEndpoint),
    ] {
        if let Some(value) = settings.get(name) {
            builder = builder.with_config(key, value);
        }
    }
    let endpoint =
        (settings.endpoint()).unwrap_or_else(|| format!("https://{account}.blob.core.windows.net"));
    // The builder reports a malformed key.
    let key = (settings.get("AZURE_STORAGE_KEY")).and_then(|it| AzureAccessKey::try_new(&it).ok());
    let key = key.map(|it| SharedKey {
        account: account.clone(),
        key: AzureCredential::AccessKey(it),
    });
    let bucket_url = format!("{endpoint}/{}", settings.bucket);
    let transport = settings
        .transport(&bucket_url, source)?
        .with_shared_key(key);
    let service = builder
        .with_http_connector(transport.clone())
        .with_retry(no_retries())
        .with_account(&account)
        .with_container_name(settings.bucket)
        .with_endpoint(endpoint.clone())
        .build();
    let deleter = service.as_ref().ok().map(|service| BlobDeleter {
        transport,
        endpoint: endpoint
            .parse()
            .expect("the transport has checked the endpoint"),
        account,
        credentials: service.credentials().clone(),
    });
    Ok(Connection {
        deleter,
        ..settings.built(service)?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_amazon_has_directory_buckets() {
        let error = refuse_directory_bucket("b--use1-az4--x-s3", None).expect_err("a refusal");
        assert!(error.message.contains("S3 Express"), "{error}");
        assert!(refuse_directory_bucket("b--x-s3", Some("http://127.0.0.1:1")).is_ok());
        assert!(refuse_directory_bucket("b", None).is_ok());
    }

    #[test]
    fn the_region_and_the_name_choose_the_address() {
        for (region, bucket, url) in [
            ("eu-west-1", "b", "https://b.s3.eu-west-1.amazonaws.com"),
            (
                "cn-north-1",
                "b",
                "https://b.s3.cn-north-1.amazonaws.com.cn",
            ),
            (
                "eusc-de-east-1",
                "a.b",
                "https://s3.eusc-de-east-1.amazonaws.eu/a.b",
            ),
        ] {
            assert_eq!(amazon_url(None, region, bucket), url);
        }
    }
}
