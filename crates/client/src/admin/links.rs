//! Ottla's requests about links. ApiVersions does not list them, so a feature tells whether a broker has them.

use env::Env;
use protocol::{
    OttlaAlterLinkRequest, OttlaAlterLinkResponse, OttlaDescribeLinksRequest,
    OttlaDescribeLinksResponse, OttlaInspectLinkRequest, OttlaInspectLinkResponse, Request,
};
use types::Mono;

use super::Admin;
use crate::connection::Pending;
use crate::{Connection, Error, Lane, Result};

const FEATURE: &str = "ottla.links.version";

#[doc(hidden)]
impl<E: Env> Admin<E> {
    /// It is tried once. To repeat it does no harm.
    pub async fn alter_link(
        &mut self,
        request: &OttlaAlterLinkRequest,
    ) -> Result<OttlaAlterLinkResponse> {
        let deadline = self.cluster().deadline();
        let connection = self.cluster().any(deadline).await?;
        let response = send(&connection, request)?.answer(deadline).await?;
        Error::check(response.error_code, response.error_message.as_deref()).map(|()| response)
    }

    /// Asks this broker, or any.
    pub async fn inspect_link(
        &mut self,
        broker: Option<i32>,
        request: &OttlaInspectLinkRequest,
        deadline: Mono,
    ) -> Result<OttlaInspectLinkResponse> {
        let connection = match broker {
            Some(id) => self.cluster().node(Lane::Main, id, deadline).await?,
            None => self.cluster().any(deadline).await?,
        };
        if connection.versions().supported_level(FEATURE) < 2 {
            let peer = connection.peer();
            return Err(Error::Invalid(format!(
                "{peer} cannot check links; upgrade it"
            )));
        }
        let response = send(&connection, request)?.answer(deadline).await?;
        Error::check(response.error_code, response.error_message.as_deref()).map(|()| response)
    }

    /// Asks these brokers at the same time.
    pub async fn describe_links(
        &mut self,
        brokers: &[i32],
        with_records: bool,
        patience_ms: i64,
    ) -> Vec<(i32, Result<OttlaDescribeLinksResponse>)> {
        let (request, mut asked) = (OttlaDescribeLinksRequest { with_records }, Vec::new());
        for id in brokers {
            let deadline: Mono = self.cluster().now().after_ms(patience_ms);
            let connection = self.cluster().node(Lane::Main, *id, deadline).await;
            asked.push((*id, connection.and_then(|it| send(&it, &request)), deadline));
        }
        let mut responses = Vec::new();
        for (id, pending, deadline) in asked {
            let response = async {
                let response = pending?.answer(deadline).await?;
                Error::check(response.error_code, response.error_message.as_deref())
                    .map(|()| response)
            };
            responses.push((id, response.await));
        }
        responses
    }
}

fn send<E: Env, R: Request>(connection: &Connection<E>, request: &R) -> Result<Pending<E, R>> {
    match connection.versions().supports_feature(FEATURE) {
        true => connection.send(request, 0),
        false => Err(Error::Invalid(format!(
            "{} has no links; connect to the Ottla cluster that is to get the copies",
            connection.peer()
        ))),
    }
}
