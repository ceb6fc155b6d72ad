//! The role of a machine, container or pod: which source the variables name, and what its requests need.
//!
//! The library tries one source after another, and ends at the machine's own role. Here, variables that name a source
//! incompletely, or one that Ottla does not know, are an error. A source that fails is never replaced.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use env::objects::{ErrorKind, ObjectError, Refusal};
use object_store::aws::AmazonS3ConfigKey as Key;
use object_store::client::HttpRequest;
use reqwest::Url;
use reqwest::header::{AUTHORIZATION, HeaderValue};

use super::providers::Settings;
use crate::misconfigured;

const WEB_TOKEN_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const ROLE_ARN: &str = "AWS_ROLE_ARN";
const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
const TOKEN_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

const ECS_AGENT: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 2);
const EKS_AGENT: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 23);
const EKS_AGENT_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23);

/// What the requests for credentials need beyond the library's work.
#[derive(Clone, Default)]
pub(super) enum Source {
    #[default]
    Plain,
    /// The agent of a container on Amazon. The token in the file changes, and comes before the other one.
    Container {
        token: Option<String>,
        token_file: Option<String>,
    },
    /// The host of Google's metadata server. After a failure, the library would ask the one at the default address.
    GoogleHost(String),
    /// Azure's service for managed identities, which answers with 404 or 410 while it is updated.
    ManagedIdentity,
}

impl Source {
    pub async fn prepare(&self, request: &mut HttpRequest) -> Result<(), ObjectError> {
        match self {
            Source::Container { token, token_file } => {
                let token = match token_file {
                    Some(path) => Some(read_token(path.clone()).await?),
                    None => token.clone(),
                };
                request.headers_mut().remove(AUTHORIZATION);
                if let Some(token) = token {
                    let value = HeaderValue::from_str(token.trim())
                        .map_err(|_| unusable_token("it has a control character"))?;
                    request.headers_mut().insert(AUTHORIZATION, value);
                }
            }
            Source::GoogleHost(host) if request.uri().path().starts_with("/computeMetadata/") => {
                let path = request.uri().path_and_query().map_or("", |it| it.as_str());
                *request.uri_mut() = format!("http://{host}{path}").parse().map_err(|_| {
                    misconfigured("GCE_METADATA_HOST is not a host", "write HOST or HOST:PORT")
                })?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// The library's settings for exactly one source. The order is that of Amazon's SDKs.
pub(super) fn amazon(
    settings: &Settings<'_>,
    default_sts: String,
) -> Result<(Vec<(Key, String)>, Source), ObjectError> {
    let given = |name: &str, key| settings.get(name).map(|value| (key, value));
    settings.require_with("AWS_SESSION_TOKEN", &["AWS_ACCESS_KEY_ID"])?;
    settings.require_with(ROLE_ARN, &[WEB_TOKEN_FILE])?;
    settings.require_with(WEB_TOKEN_FILE, &[ROLE_ARN])?;
    if settings.get(ROLE_ARN).is_some() {
        let sts = settings.get("AWS_ENDPOINT_URL_STS").unwrap_or(default_sts);
        let keys = [
            given(WEB_TOKEN_FILE, Key::WebIdentityTokenFile),
            given(ROLE_ARN, Key::RoleArn),
            given("AWS_ROLE_SESSION_NAME", Key::RoleSessionName),
            Some((Key::StsEndpoint, sts)),
        ];
        return Ok((keys.into_iter().flatten().collect(), Source::Plain));
    }
    refuse_other_identity(
        settings,
        &["AWS_PROFILE"],
        "run `eval $(aws configure export-credentials --format env)`",
    )?;
    if let Some(url) = container_url(settings)? {
        // The library takes a full URL only together with a token file. `Source::prepare` sets the token.
        let keys = vec![
            (Key::ContainerCredentialsFullUri, url),
            (Key::ContainerAuthorizationTokenFile, "/dev/null".to_owned()),
        ];
        let (token, token_file) = (settings.get(TOKEN), settings.get(TOKEN_FILE));
        return Ok((keys, Source::Container { token, token_file }));
    }
    settings.require_with(TOKEN, &[FULL_URI])?;
    settings.require_with(TOKEN_FILE, &[FULL_URI])?;
    let disabled = settings.get("AWS_EC2_METADATA_DISABLED");
    if disabled.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        return Err(misconfigured(
            "AWS_EC2_METADATA_DISABLED forbids the role of this machine, and no variable names another one",
            "unset it, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        ));
    }
    let endpoint = settings.get("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    let keys = endpoint.map(|it| (Key::MetadataEndpoint, it.trim_end_matches('/').to_owned()));
    Ok((Vec::from_iter(keys), Source::Plain))
}

pub(super) fn google(settings: &Settings<'_>) -> Source {
    let host = (settings.get("GCE_METADATA_HOST")).or_else(|| settings.get("GCE_METADATA_ROOT"));
    host.map_or(Source::Plain, Source::GoogleHost)
}

/// Also returns the library's name for the kind of credential.
pub(super) fn azure(settings: &Settings<'_>) -> Result<(&'static str, Source), ObjectError> {
    const FEDERATED: &str = "AZURE_FEDERATED_TOKEN_FILE";
    let instead = "set AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN or AZURE_CLIENT_SECRET";
    let others = [
        "AZURE_STORAGE_CONNECTION_STRING",
        "AZURE_CLIENT_CERTIFICATE_PATH",
        "AZURE_USERNAME",
    ];
    refuse_other_identity(settings, &others, instead)?;
    settings.require_with(FEDERATED, &["AZURE_CLIENT_ID", "AZURE_TENANT_ID"])?;
    if settings.get(FEDERATED).is_some() {
        return Ok(("workload_identity", Source::Plain));
    }
    if settings.get("IDENTITY_ENDPOINT").is_none() {
        refuse_other_identity(settings, &["MSI_ENDPOINT"], instead)?;
    }
    Ok(("managed_identity", Source::ManagedIdentity))
}

fn refuse_other_identity(
    settings: &Settings<'_>,
    names: &[&str],
    instead: &str,
) -> Result<(), ObjectError> {
    match names.iter().find(|it| settings.get(it).is_some()) {
        Some(name) => Err(misconfigured(
            format!("{name} names an identity that Ottla cannot use"),
            format!("unset it to use the role of this machine or pod, or {instead}"),
        )),
        None => Ok(()),
    }
}

/// Without TLS, the token and the credentials may travel only within this machine.
fn container_url(settings: &Settings<'_>) -> Result<Option<String>, ObjectError> {
    let (name, text) = match (settings.get(RELATIVE_URI), settings.get(FULL_URI)) {
        (Some(path), _) => (RELATIVE_URI, format!("http://{ECS_AGENT}{path}")),
        (None, Some(url)) => (FULL_URI, url),
        (None, None) => return Ok(None),
    };
    let is_local = |host: &str| match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => ip.is_loopback() || ip == ECS_AGENT || ip == EKS_AGENT || ip == EKS_AGENT_V6,
        Err(_) => host == "localhost",
    };
    match Url::parse(&text) {
        Ok(url) if url.scheme() == "https" => Ok(Some(text)),
        Ok(url) if url.scheme() == "http" && url.host_str().is_some_and(is_local) => Ok(Some(text)),
        _ => Err(misconfigured(
            format!("{name} is not the address of a container's credentials"),
            "use https://, or http:// with a loopback address or that of the agent of ECS or EKS",
        )),
    }
}

async fn read_token(path: String) -> Result<String, ObjectError> {
    let read = tokio::task::spawn_blocking(move || std::fs::read_to_string(path)).await;
    (read.unwrap_or_else(|error| Err(error.into()))).map_err(unusable_token)
}

fn unusable_token(why: impl std::fmt::Display) -> ObjectError {
    let message = format!("the container's authorization token is unusable: {why}");
    ObjectError::new(ErrorKind::Refused(Refusal::Credentials), message)
        .with_remedy(format!("check {TOKEN_FILE} or {TOKEN}"))
}

#[cfg(test)]
mod tests {
    use object_store::client::HttpRequestBody;

    use super::*;

    /// This test sends nothing.
    #[tokio::test]
    async fn each_try_goes_to_the_metadata_server_that_the_variable_names() {
        let source = Source::GoogleHost("127.0.0.1:1".to_owned());
        for (url, sent) in [
            (
                "http://fallback.invalid/computeMetadata/v1/token?a=b",
                "http://127.0.0.1:1/computeMetadata/v1/token?a=b",
            ),
            ("https://login.invalid/token", "https://login.invalid/token"),
        ] {
            let mut request = HttpRequest::new(HttpRequestBody::empty());
            *request.uri_mut() = url.parse().expect("a URL");
            source.prepare(&mut request).await.expect("a valid host");
            assert_eq!(request.uri(), sent);
        }
    }
}
