//! The probes `/healthz`, `/readyz` and `/safe-to-stop`, and `/metrics`.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{HeaderValue, VARY};
use hyper::{Response, StatusCode};
use prometheus_client::encoding::text;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::call::Call;
use super::exposition::to_prometheus_text;
use super::input::Query;
use super::metric_names::without_hidden;
use super::openapi::Description;
use super::output::{Output, respond};
use super::problem::Problem;

#[derive(Deserialize, JsonSchema)]
pub(super) struct Probe {
    /// Accepted as by Kubernetes' own probes. A failure always gives its reason.
    #[serde(rename = "verbose")]
    _verbose: Option<String>,
}

pub(super) struct Verdict(&'static str);

impl Output for Verdict {
    fn into_response(self) -> Response<Full<Bytes>> {
        respond(self.0, "text/plain; charset=utf-8")
    }

    fn describe(description: &mut Description<'_>) {
        let body = ("text/plain", json!({ "type": "string" }));
        description.response(StatusCode::OK, "Success", Some(body));
    }
}

pub(super) enum Metrics {
    OpenMetrics(String),
    Prometheus(String),
}

impl Output for Metrics {
    fn into_response(self) -> Response<Full<Bytes>> {
        let mut response = match self {
            Self::OpenMetrics(body) => {
                respond(body, "application/openmetrics-text; version=1.0.0; charset=utf-8")
            }
            Self::Prometheus(body) => respond(body, "text/plain; version=0.0.4; charset=utf-8"),
        };
        response.headers_mut().insert(VARY, HeaderValue::from_static("Accept"));
        response
    }

    fn describe(description: &mut Description<'_>) {
        for media_type in ["application/openmetrics-text", "text/plain"] {
            let body = (media_type, json!({ "type": "string" }));
            description.response(StatusCode::OK, "Success", Some(body));
        }
    }
}

pub(super) async fn health(_: Call, _: Query<Probe>) -> Result<Verdict, Problem> {
    Ok(Verdict("ok\n"))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Readiness {
    /// Also require that this broker's replicas are in their ISRs.
    #[serde(default)]
    in_sync: bool,
}

pub(super) async fn readiness(call: Call, (_, Query(Readiness { in_sync })): (Query<Probe>, Query<Readiness>)) -> Result<Verdict, Problem> {
    let readiness = if in_sync { call.node.in_sync_readiness() } else { call.node.readiness() };
    readiness.map(|()| Verdict("ready\n")).map_err(unavailable)
}

pub(super) async fn safe_to_stop(call: Call, _: Query<Probe>) -> Result<Verdict, Problem> {
    let check = call.node.check_stop(None).await.map_err(|it| unavailable(it.message))?;
    if check.safe { Ok(Verdict("safe\n")) } else { Err(unavailable(check.reasons.join("; "))) }
}

fn unavailable(reason: String) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, reason)
}

pub(super) async fn metrics(call: Call, (): ()) -> Result<Metrics, Problem> {
    let mut body = String::new();
    text::encode(&mut body, &call.registry).expect("writing to a String cannot fail");
    let body = without_hidden(body, |resource| call.node.may_describe(&call.context, resource));
    Ok(match call.accepts_openmetrics {
        true => Metrics::OpenMetrics(body),
        false => Metrics::Prometheus(to_prometheus_text(&body)),
    })
}
