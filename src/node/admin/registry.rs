//! The HTTP listener of the schema registry. It uses Confluent's media types and error bodies, and authenticates
//! callers as the admin port does.

use bytes::{Buf, BufMut, Bytes};
use http_body_util::{BodyExt, Full};
use hyper::body::Body;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Method, Request, Response, StatusCode};
use kontiki_schemas::registry::{BODY_SIZE_MAX, Call, Code, Failure};
use serde_json::json;

use super::call::Answer;
use super::problem::Problem;
use super::{Front, handle, memory};
use crate::types::text_file::decode;

const MEDIA_TYPES: [&str; 3] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
];

pub(super) async fn handle<B>(front: Front, request: Request<B>) -> Response<Full<Bytes>>
where
    B: Body + Send,
    B::Data: Send,
{
    let media_type = preferred_type(request.headers());
    let answer = match media_type {
        Some(_) => answer(&front, request).await,
        None => Err(plain(StatusCode::NOT_ACCEPTABLE)),
    };
    let mut response = answer.unwrap_or_else(|problem| {
        let message = problem.detail().to_owned();
        let (head, _) = problem.into_response().into_parts();
        let failure = Failure { error_code: head.status.as_u16(), message };
        Response::from_parts(head, json!(failure).to_string().into())
    });
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type.unwrap_or(MEDIA_TYPES[0])));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn answer<B>(front: &Front, request: Request<B>) -> Answer
where
    B: Body + Send,
    B::Data: Send,
{
    let (head, body) = request.into_parts();
    front.check_origin(&head.headers)?;
    let context = handle::admit(front, &head, None).await?;
    let _body_grant = front.memory.reserve_body(body.size_hint().exact()).await?;
    let Some(body) = read_to_end(body).await? else {
        return Ok(failed(&Code::InvalidSchema.because(format!(
            "Invalid schema: the request is over the limit of {BODY_SIZE_MAX} bytes"
        ))));
    };
    let sent_type =
        head.headers.get(CONTENT_TYPE).map(|it| essence(it.to_str().unwrap_or_default()));
    if !body.is_empty()
        && sent_type
            .is_some_and(|it| !MEDIA_TYPES.contains(&&*it) && it != "application/octet-stream")
    {
        return Err(plain(StatusCode::UNSUPPORTED_MEDIA_TYPE));
    }
    let text = decode(&body).map(String::from);
    drop(body); // The memory grant covers one copy.
    let body = text.map_err(|it| Problem::bad_request(format!("invalid request body: {it}")))?;
    let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
    let call = Call::new(method, head.uri.path_and_query().map_or("/", |it| it.as_str()), body);
    let grant = front.memory.reserve_for_schemas(head.uri.path()).await?;
    Ok(match front.service.call_registry(&context, call).await {
        Ok(body) => memory::settle(Response::new(body.into()), grant, head.extensions.get()).await,
        Err(failure) => failed(&failure),
    })
}

/// Reads a request body; `None` if it exceeds `BODY_SIZE_MAX`. An oversized body is still read to its end and
/// discarded, because a client that is still sending would not see the response.
async fn read_to_end(body: impl Body) -> Result<Option<Vec<u8>>, Problem> {
    let (mut body, mut kept) = (std::pin::pin!(body), Some(Vec::new()));
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|_| Problem::bad_request("the body is incomplete").and_close())?;
        let Ok(data) = frame.into_data() else { continue };
        kept.take_if(|it| it.len() + data.remaining() > BODY_SIZE_MAX);
        if let Some(kept) = &mut kept {
            kept.put(data);
        }
    }
    Ok(kept)
}

fn plain(status: StatusCode) -> Problem {
    Problem::new(status, format!("HTTP {status}"))
}

fn failed(failure: &Failure) -> Response<Full<Bytes>> {
    let mut response = Response::new(json!(failure).to_string().into());
    *response.status_mut() =
        StatusCode::from_u16(failure.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response
}

fn essence(media_type: &str) -> String {
    media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// The supported media type with the highest quality value in `Accept`; the first one wins a tie. `None` if the
/// client accepts none of the supported types.
fn preferred_type(headers: &HeaderMap) -> Option<&'static str> {
    let accepted = headers.get(ACCEPT).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let served = accepted.rsplit(',').filter_map(|item| {
        let quality =
            item.split_once("q=").and_then(|(_, it)| it.trim().parse().ok()).unwrap_or(1.0_f32);
        match essence(item).as_str() {
            "" | "*" | "*/*" | "application/*" => Some((quality, MEDIA_TYPES[0])),
            name => Some((quality, *MEDIA_TYPES.iter().find(|it| **it == name)?)),
        }
    });
    served.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, name)| name)
}
