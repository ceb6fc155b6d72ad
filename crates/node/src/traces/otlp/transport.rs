//! The connection to the collector. `opentelemetry-otlp` encodes, compresses, sends and retries.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use async_trait::async_trait;
use axum::http::{Request, Response};
use bytes::Bytes;
use env::Mutex;
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{
    Protocol, SpanExporter, WithExportConfig as _, WithHttpConfig as _, WithTonicConfig as _,
};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkError;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use prost::Message as _;
use tonic::metadata::MetadataMap;
use tonic::transport::{ClientTlsConfig, Endpoint, Identity};

use super::TracesConfig;
use super::tls::{Tls, TlsFiles};

/// What went wrong with the last HTTP request. The library reports neither the cause of a network error nor spans
/// that the collector has rejected.
type Fault = Arc<Mutex<Option<String>>>;

pub(super) struct Transport {
    exporter: SpanExporter,
    timeout: Duration,
    fault: Fault,
}

impl Transport {
    /// Reads the TLS files, but does not connect yet. The runtime of the caller will drive the connection.
    pub fn new(config: &TracesConfig, resource: &Resource) -> Result<Transport> {
        let tls = config.tls.as_ref().map(TlsFiles::read).transpose()?;
        let fault = Fault::default();
        let mut exporter = match config.protocol {
            Protocol::Grpc => over_grpc(config, tls)?,
            _ => over_http(config, tls, fault.clone())?,
        };
        exporter.set_resource(resource);
        Ok(Transport {
            exporter,
            timeout: config.timeout,
            fault,
        })
    }

    pub async fn send(&self, spans: Vec<SpanData>) -> Result<()> {
        // The library looks at its deadline only between two attempts.
        let sent = tokio::time::timeout(self.timeout, self.exporter.export(spans)).await;
        let fault = self.fault.lock().take();
        match (
            sent.ok()
                .context("the collector does not respond in time")?,
            fault,
        ) {
            (_, Some(why)) | (Err(OTelSdkError::InternalFailure(why)), None) => Err(anyhow!(why)),
            (sent, None) => Ok(sent?),
        }
    }
}

fn over_grpc(config: &TracesConfig, tls: Option<Tls>) -> Result<SpanExporter> {
    let mut endpoint = Endpoint::from(config.endpoint.clone())
        .connect_timeout(config.timeout)
        .timeout(config.timeout);
    if let Some(Tls { client, identity }) = tls {
        let host = config.endpoint.host().unwrap_or_default();
        let mut options = ClientTlsConfig::new()
            .domain_name(host.trim_matches(['[', ']']))
            .timeout(config.timeout);
        if let Some((chain, key)) = identity {
            options = options.identity(Identity::from_pem(chain, key));
        }
        endpoint = endpoint.tls_config_with_verifier(options, client.verifier())?;
    }
    let mut builder = SpanExporter::builder()
        .with_tonic()
        .with_channel(endpoint.connect_lazy())
        .with_metadata(MetadataMap::from_headers(config.headers.clone()))
        .with_timeout(config.timeout);
    if let Some(compression) = config.compression {
        builder = builder.with_compression(compression);
    }
    Ok(builder.build()?)
}

fn over_http(config: &TracesConfig, tls: Option<Tls>, fault: Fault) -> Result<SpanExporter> {
    let mut client = pki::web::client(None)?;
    if let Some(tls) = tls {
        client = client.tls_backend_preconfigured(tls.client.config());
    }
    let client = Observed {
        client: client.build()?,
        protocol: config.protocol,
        fault,
    };
    let headers = config.headers.iter().map(|(name, value)| {
        (
            name.to_string(),
            String::from_utf8_lossy(value.as_bytes()).into_owned(),
        )
    });
    let mut builder = SpanExporter::builder()
        .with_http()
        .with_http_client(client)
        .with_protocol(config.protocol)
        .with_endpoint(config.endpoint.to_string())
        .with_headers(headers.collect())
        .with_timeout(config.timeout);
    if let Some(compression) = config.compression {
        builder = builder.with_compression(compression);
    }
    Ok(builder.build()?)
}

/// A client that notes the [`Fault`] of each request.
#[derive(Debug)]
struct Observed {
    client: reqwest::Client,
    protocol: Protocol,
    fault: Fault,
}

#[async_trait]
impl HttpClient for Observed {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let response = self.client.send_bytes(request).await;
        let fault = match &response {
            Ok(it) if !it.status().is_success() => {
                Some(format!("the collector answers {}", it.status()))
            }
            Ok(it) => rejected_spans(self.protocol, it.body())
                .filter(|count| *count > 0)
                .map(|count| format!("the collector rejects {count} spans")),
            Err(error) => Some(explain(&**error)),
        };
        *self.fault.lock() = fault;
        response
    }
}

fn explain(error: &(dyn std::error::Error + 'static)) -> String {
    let authorities = "the file that OTEL_EXPORTER_OTLP_CERTIFICATE names";
    let of_tls = error
        .downcast_ref()
        .and_then(|it| pki::web::explain_tls(it, authorities));
    of_tls.unwrap_or_else(|| pki::web::root_cause(error).to_string())
}

fn rejected_spans(protocol: Protocol, body: &[u8]) -> Option<i64> {
    if protocol == Protocol::HttpBinary {
        let response = ExportTraceServiceResponse::decode(body).ok()?;
        return Some(response.partial_success?.rejected_spans);
    }
    // Collectors write the count as a string or as a number, and leave empty fields out.
    let response: serde_json::Value = serde_json::from_slice(body).ok()?;
    let count = &response["partialSuccess"]["rejectedSpans"];
    count.as_i64().or_else(|| count.as_str()?.parse().ok())
}
