//! Compares this cluster with the source. It changes nothing in either.
//!
//! | Module | Contents |
//! |---|---|
//! | `records` | the records of the copies that this broker leads |
//! | `schemas` | what the ids of schemas mean in each cluster |
//! | `rest` | topics, groups, permissions, users, and the clients that are still at the source |

pub(crate) mod rest;
pub(crate) mod schemas;

mod records;

use metadata::links::Subject;
use protocol::ottla_inspect_link_response::Finding;
use protocol::{OttlaInspectLinkRequest, OttlaInspectLinkResponse, Str};

use crate::site::Site;
use crate::source::Source;

#[derive(Default)]
pub(crate) struct Findings(pub Vec<Finding>);

impl Findings {
    fn add(&mut self, is_blocking: bool, subject: &'static str, text: impl Into<Str>) {
        self.0.push(Finding {
            subject: subject.into(),
            is_blocking,
            text: text.into(),
        });
    }

    /// A switch would fail, or give a wrong result.
    fn block(&mut self, subject: &'static str, text: impl Into<Str>) {
        self.add(true, subject, text);
    }

    fn note(&mut self, subject: &'static str, text: impl Into<Str>) {
        self.add(false, subject, text);
    }
}

pub(crate) async fn answer(
    site: Site,
    request: OttlaInspectLinkRequest,
) -> Result<OttlaInspectLinkResponse, String> {
    let image = site.host.image();
    let link = image
        .links()
        .get(site.link)
        .ok_or("this broker does not know the link")?;
    let (mut source, mut findings, mut ranges) =
        (Source::default(), Findings::default(), Vec::new());
    let client = source.open(&site, link, client::Topics::All).await?;
    match Subject::try_from(request.subject)? {
        Subject::Records => {
            ranges = records::compare(&site, client, &request.ranges, &mut findings).await
        }
        Subject::Schemas => schemas::compare(&site, client, link, &mut findings).await?,
        _ => findings = rest::compare(&site, client, &image, link).await?,
    }
    Ok(OttlaInspectLinkResponse {
        ranges,
        findings: findings.0,
        ..Default::default()
    })
}
