//! A bucket in a cloud, through the crate `object_store`.
//!
//! [`providers`] reads each cloud's variables, and [`roles`] those that name a role. The library builds and signs the requests,
//! and [`transport`] sends them. [`proof`] and [`listing`] judge a success, and [`responses`] a failure. [`refusals`] knows the
//! errors that concern an object or its encryption key.

mod azure;
mod listing;
mod proof;
mod providers;
mod refusals;
mod responses;
mod roles;
mod transport;

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use env::ObjectStore;
use env::objects::{
    ErrorKind, Listed, ObjectError, Page, Refusal, Request, WHOLE, check_key, check_prefix,
    check_range,
};
use futures_util::{StreamExt, stream};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStoreExt, PutOptions};
pub(crate) use providers::{AMAZON, AZURE, GOOGLE};

use self::azure::BlobDeleter;
use self::providers::{Provider, Settings};
use self::responses::{Failure, Finding};
use self::transport::ContentMd5;
use crate::{Credentials, deletes, misconfigured};

const CONCURRENT_DELETES: usize = 20;

trait Service: object_store::ObjectStore + PaginatedListStore {}

impl<T: object_store::ObjectStore + PaginatedListStore> Service for T {}

/// What a provider makes of its variables.
struct Connection {
    service: Box<dyn Service>,
    /// Replaces the deletes of `service`.
    deleter: Option<BlobDeleter>,
}

pub(crate) struct Bucket {
    provider: &'static Provider,
    service: Box<dyn Service>,
    deleter: Option<BlobDeleter>,
    name: String,
    /// Empty, or with a `/` at its end.
    prefix: String,
}

impl Bucket {
    /// `path` is `BUCKET/PREFIX`.
    pub fn open(
        provider: &'static Provider,
        path: &str,
        credentials: Credentials,
        variables: &dyn Fn(&str) -> Option<String>,
        check_host: &dyn Fn(&str) -> Result<(), String>,
    ) -> Result<Bucket, ObjectError> {
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        if name.is_empty()
            || name.contains(|c: char| !c.is_ascii_alphanumeric() && !"-._:$".contains(c))
        {
            // A name with `@` can have a password.
            return Err(misconfigured(
                "the URL is not the address of a bucket",
                format!("write {}://BUCKET/PREFIX", provider.scheme),
            ));
        }
        let names = prefix.split('/').filter(|it| !it.is_empty());
        let prefix = String::from_iter(names.map(|it| format!("{it}/")));
        check_prefix(&prefix)?;
        let Connection { service, deleter } = (provider.connect)(&Settings {
            provider,
            url: format!("{}://{path}", provider.scheme),
            bucket: name,
            credentials,
            variables,
            check_host,
        })?;
        Ok(Bucket {
            provider,
            service,
            deleter,
            name: name.to_owned(),
            prefix,
        })
    }

    fn path(&self, key: &str) -> Result<Path, ObjectError> {
        check_key(key)?;
        let path = Path::parse(format!("{}{key}", self.prefix));
        Ok(path.expect("the library accepts every valid key"))
    }

    async fn delete_one(&self, key: &str) -> Result<(), ObjectError> {
        let path = self.path(key)?;
        let deleted = match &self.deleter {
            Some(deleter) => deleter.delete(&self.name, &path).await,
            None => self.service.delete(&path).await,
        };
        match deleted {
            Err(error) if shows(&error, Finding::Unproven) => match self.get(key, 0..1).await {
                Err(gone) if gone.kind == ErrorKind::NotFound => Ok(()),
                _ => Err(explain(&error)),
            },
            deleted => deleted.map_err(|it| explain(&it)),
        }
    }

    async fn read(&self, path: &Path, range: Option<GetRange>) -> object_store::Result<Bytes> {
        let options = GetOptions {
            range,
            ..GetOptions::default()
        };
        self.service.get_opts(path, options).await?.bytes().await
    }
}

impl ObjectStore for Bucket {
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> Request<'a, ()> {
        Box::pin(async move {
            let (path, mut options) = (self.path(key)?, PutOptions::default());
            let checksum = ContentMd5::of(bytes.clone()).await?;
            options.extensions.insert(checksum);
            let put = self.service.put_opts(&path, bytes.clone().into(), options);
            let Err(failed) = put.await else {
                return Ok(());
            };
            let error = explain(&failed);
            // A retention policy also forbids the repetition of a put whose response was lost.
            let is_locked = error.kind == ErrorKind::Refused(Refusal::Locked);
            if !is_locked && !shows(&failed, Finding::Unproven) {
                return Err(error);
            }
            match self.get(key, WHOLE).await {
                Ok(stored) if stored == bytes => Ok(()),
                Err(unknown) if is_locked && unknown.kind == ErrorKind::OutcomeUnknown => {
                    Err(unknown)
                }
                _ => Err(error),
            }
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> Request<'a, Bytes> {
        Box::pin(async move {
            let path = self.path(key)?;
            check_range(&range)?;
            let range = match range {
                _ if range == WHOLE => None,
                // Services read the end of a range as a signed number.
                _ if range.end > i64::MAX as u64 => Some(GetRange::Offset(range.start)),
                _ => Some(GetRange::Bounded(range)),
            };
            let is_whole = range.is_none();
            let mut read = self.read(&path, range).await;
            if is_whole && read.as_ref().is_err_and(|it| shows(it, Finding::Unproven)) {
                // The response to a range repeats that range.
                read = self.read(&path, Some(GetRange::Offset(0))).await;
            }
            match read {
                Err(error) if shows(&error, Finding::BeyondEnd) => Ok(Bytes::new()),
                read => read.map_err(|it| explain(&it)),
            }
        })
    }

    fn list<'a>(&'a self, prefix: &'a str, page: Option<&'a str>) -> Request<'a, Page> {
        Box::pin(async move {
            check_prefix(prefix)?;
            let mut whole = format!("{}{prefix}", self.prefix);
            if self.provider.omits_key_equal_to_prefix && !whole.ends_with('/') {
                whole.pop();
            }
            let options = PaginatedListOptions {
                page_token: page.map(str::to_owned),
                ..PaginatedListOptions::default()
            };
            let whole = Some(&*whole).filter(|it| !it.is_empty());
            let listed = self.service.list_paginated(whole, options).await;
            let listed = listed.map_err(|it| explain(&it))?;
            let objects = listed.result.objects.into_iter().filter_map(|it| {
                let key = it.location.as_ref().strip_prefix(&self.prefix)?.to_owned();
                (key.starts_with(prefix)).then_some(Listed { key, size: it.size })
            });
            Ok(Page {
                objects: objects.collect(),
                next: listed.page_token.filter(|it| !it.is_empty()),
            })
        })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> Request<'a, ()> {
        Box::pin(async move {
            let requests = Vec::from_iter(keys.iter().map(|key| self.delete_one(key)));
            let results = stream::iter(requests).buffered(CONCURRENT_DELETES);
            deletes::combine(keys, results.collect().await)
        })
    }
}

/// The library's own text is not used, because it can quote a URL with a signature, or a whole response.
fn explain(error: &object_store::Error) -> ObjectError {
    use object_store::Error;
    if let Some(failure) = Failure::of(error) {
        return failure.error.clone();
    }
    let why = responses::shortened(&pki::web::root_cause(error).to_string());
    match error {
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
            ObjectError::new(ErrorKind::Refused(Refusal::Credentials), why)
                .with_remedy("check the permissions of the credentials")
        }
        _ => ObjectError::new(ErrorKind::OutcomeUnknown, why)
            .with_remedy("check the endpoint, the credentials and the network"),
    }
}

fn shows(error: &object_store::Error, finding: Finding) -> bool {
    Failure::of(error).is_some_and(|it| it.finding == finding)
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}://{}/{}",
            self.provider.scheme, self.name, self.prefix
        )
    }
}
