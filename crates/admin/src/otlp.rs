//! Exports traces to an OpenTelemetry collector, by OTLP over HTTP or gRPC.
//!
//! The standard `OTEL_*` variables configure it. Statements never wait for the collector: traces are queued, and dropped
//! when the queue is full. The node that ran a statement exports all of its spans, those of other nodes too; the attribute
//! `shanghai.node` tells them apart.

use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_http::hyper::HyperClient;
use opentelemetry_otlp::tonic_types::transport::ClientTlsConfig;
use opentelemetry_otlp::{SpanExporter, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks};
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::trace::{Trace, Value};
use tokio::sync::{mpsc, oneshot};

const QUEUED_TRACES_MAX: usize = 512;
/// A request is sent once it has this many spans, or after [`BATCH_DELAY`].
const BATCH_SPANS: usize = 512;
const BATCH_DELAY: Duration = Duration::from_millis(200);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node that stops waits for the collector.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// A collector that stays away is logged this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub struct Exporter {
    queue: mpsc::Sender<Message>,
}

enum Message {
    Trace(Arc<Trace>),
    Flush(oneshot::Sender<()>),
}

impl Exporter {
    /// Starts exporting if the environment names a collector.
    ///
    /// # Errors
    /// The variables are invalid.
    pub fn from_environment() -> Result<Option<Self>, String> {
        let is_off = variable("OTEL_SDK_DISABLED")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
            || variable("OTEL_TRACES_EXPORTER").is_some_and(|value| value == "none");
        let Some(endpoint) = otlp_variable("ENDPOINT").filter(|_| !is_off) else { return Ok(None) };
        let mut exporter =
            connect(&endpoint).map_err(|error| format!("OTEL_EXPORTER_OTLP_*: {error}"))?;
        let mut resource = Resource::builder_empty()
            .with_service_name("shanghai")
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_detector(Box::new(EnvResourceDetector::new()));
        if let Some(name) = variable("OTEL_SERVICE_NAME") {
            resource = resource.with_service_name(name);
        }
        exporter.set_resource(&resource.build());
        let (queue, queued) = mpsc::channel(QUEUED_TRACES_MAX);
        tokio::spawn(export(exporter, queued));
        Ok(Some(Self { queue }))
    }

    pub fn sink(&self) -> sql::TraceSink {
        let queue = self.queue.clone();
        Arc::new(move |trace| {
            if queue.try_send(Message::Trace(trace)).is_err() {
                tracing::debug!("dropped a trace: the collector does not keep up");
            }
        })
    }

    /// Sends what is queued, for a limited time.
    pub async fn flush(self) {
        let (done, flushed) = oneshot::channel();
        let flush =
            async { self.queue.send(Message::Flush(done)).await.is_ok() && flushed.await.is_ok() };
        if tokio::time::timeout(FLUSH_TIMEOUT, flush).await != Ok(true) {
            tracing::warn!("stopping without exporting the last traces");
        }
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The variable for traces wins over the one for all signals.
fn otlp_variable(suffix: &str) -> Option<String> {
    let traces = variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{suffix}"));
    traces.or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{suffix}")))
}

fn connect(endpoint: &str) -> Result<SpanExporter, Box<dyn std::error::Error>> {
    let (builder, has_tls) = (SpanExporter::builder(), endpoint.starts_with("https:"));
    Ok(match (otlp_variable("PROTOCOL").as_deref().unwrap_or("http/protobuf"), has_tls) {
        ("grpc", false) => builder.with_tonic().build()?,
        ("grpc", true) => builder
            .with_tonic()
            .with_tls_config(ClientTlsConfig::new().with_native_roots())
            .build()?,
        ("http/protobuf", false) => builder
            .with_http()
            .with_http_client(HyperClient::with_default_connector(EXPORT_TIMEOUT, None))
            .build()?,
        ("http/protobuf", true) => {
            let tls = hyper_rustls::HttpsConnectorBuilder::new()
                .with_provider_and_native_roots(tls::provider())?;
            let client =
                HyperClient::new(tls.https_only().enable_http1().build(), EXPORT_TIMEOUT, None);
            builder.with_http().with_http_client(client).build()?
        }
        (other, _) => {
            return Err(format!("protocol {other:?} is neither http/protobuf nor grpc").into());
        }
    })
}

async fn export(exporter: SpanExporter, mut queued: mpsc::Receiver<Message>) {
    let mut warned: Option<Instant> = None;
    while let Some(first) = queued.recv().await {
        let deadline = tokio::time::Instant::now() + BATCH_DELAY;
        let (mut batch, mut next) = (Vec::new(), Some(first));
        while let Some(Message::Trace(trace)) = &next {
            batch.extend(spans_of(trace));
            next = match batch.len() < BATCH_SPANS {
                true => tokio::time::timeout_at(deadline, queued.recv()).await.ok().flatten(),
                false => None,
            };
        }
        if !batch.is_empty()
            && let Err(error) = exporter.export(batch).await
            && warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
        {
            tracing::warn!(%error, "failed to export traces: check OTEL_EXPORTER_OTLP_ENDPOINT and the collector");
            warned = Some(Instant::now());
        }
        if let Some(Message::Flush(done)) = next {
            // The node may have stopped waiting.
            let _ = done.send(());
        }
    }
}

fn spans_of(trace: &Trace) -> impl Iterator<Item = SpanData> {
    trace.spans.iter().enumerate().map(|(position, span)| {
        let attribute = |(key, value): &(_, Value)| match value {
            Value::Number(number) => KeyValue::new(Clone::clone(key), number.cast_signed()),
            Value::Text(text) => KeyValue::new(Clone::clone(key), text.clone()),
        };
        let mut attributes: Vec<KeyValue> = span.attributes.iter().map(attribute).collect();
        attributes.push(KeyValue::new("shanghai.node", span.node.cast_signed()));
        let error = span.attributes.iter().find(|(key, _)| key == "error.type");
        let parent = span.parent.map(|parent| trace.span_id(parent)).or(trace.remote_parent);
        let (id, flags) = (trace.span_id(position).into(), TraceFlags::SAMPLED);
        SpanData {
            span_context: SpanContext::new(trace.id.into(), id, flags, false, TraceState::NONE),
            parent_span_id: parent.map_or(SpanId::INVALID, SpanId::from),
            parent_span_is_remote: span.parent.is_none() && parent.is_some(),
            span_kind: if span.parent.is_none() { SpanKind::Server } else { SpanKind::Internal },
            name: span.name.clone(),
            start_time: trace.started + span.start,
            end_time: trace.started + span.start + span.duration,
            attributes,
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: error
                .map_or(Status::Unset, |(_, sqlstate)| Status::error(sqlstate.to_string())),
            instrumentation_scope: InstrumentationScope::builder("shanghai").build(),
        }
    })
}
