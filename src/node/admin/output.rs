//! What a handler returns. Each type knows its status codes and its schema.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue, LOCATION, X_CONTENT_TYPE_OPTIONS};
use hyper::{Response, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;

use super::openapi::Description;
use super::problem::Problem;

pub(super) trait Output {
    fn into_response(self) -> Response<Full<Bytes>>;
    fn describe(description: &mut Description<'_>);
}

pub(super) fn respond(body: impl Into<Bytes>, content_type: &'static str) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// A JSON response with status 200.
pub(super) struct Json<T>(pub(super) T);

pub(super) type Reply<T> = Result<Json<T>, Problem>;

impl<T: Serialize + JsonSchema> Output for Json<T> {
    fn into_response(self) -> Response<Full<Bytes>> {
        let mut body = serde_json::to_vec_pretty(&self.0).expect("views are JSON");
        body.push(b'\n');
        respond(body, "application/json")
    }

    fn describe(description: &mut Description<'_>) {
        description.json::<T>(StatusCode::OK, "Success");
    }
}

/// An empty response with status 204.
pub(super) struct NoContent;

impl Output for NoContent {
    fn into_response(self) -> Response<Full<Bytes>> {
        let mut response = Response::default();
        *response.status_mut() = StatusCode::NO_CONTENT;
        response
    }

    fn describe(description: &mut Description<'_>) {
        description.response(StatusCode::NO_CONTENT, "Success, without a body", None);
    }
}

/// `None` becomes an empty response with status 204.
impl<O: Output> Output for Option<O> {
    fn into_response(self) -> Response<Full<Bytes>> {
        self.map_or_else(|| NoContent.into_response(), O::into_response)
    }

    fn describe(description: &mut Description<'_>) {
        O::describe(description);
        NoContent::describe(description);
    }
}

/// The JSON response to a create request: status 201, or 200 after a dry run.
pub(super) struct Created<T> {
    pub(super) view: T,
    /// The percent-encoded value of the `Location` header. `None` after a dry run.
    pub(super) location: Option<String>,
}

impl<T: Serialize + JsonSchema> Output for Created<T> {
    fn into_response(self) -> Response<Full<Bytes>> {
        let mut response = Json(self.view).into_response();
        if let Some(location) = self.location {
            *response.status_mut() = StatusCode::CREATED;
            if let Ok(location) = HeaderValue::from_str(&location) {
                response.headers_mut().insert(LOCATION, location);
            }
        }
        response
    }

    fn describe(description: &mut Description<'_>) {
        description.json::<T>(StatusCode::CREATED, "Created");
        description.json::<T>(StatusCode::OK, "Valid; nothing was created");
    }
}

/// A result with the warnings that the CLI prints beside it.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}Result", description = "")]
pub(super) struct Warned<T> {
    #[serde(flatten)]
    result: T,
    warnings: Vec<String>,
}

pub(super) fn warned<T, W: IntoIterator<Item = String>>(
    mut result: T,
    warnings: impl FnOnce(&mut T) -> W,
) -> Json<Warned<T>> {
    let warnings = warnings(&mut result).into_iter().collect();
    Json(Warned { result, warnings })
}

/// Defines one page of a list, as an object with the items and their total.
macro_rules! listing {
    ($name:ident { $field:ident: $item:ty }) => {
        #[derive(serde::Serialize, schemars::JsonSchema)]
        pub(super) struct $name {
            $field: Vec<$item>,
            /// The number of items that match the filter, across all pages.
            total: usize,
        }

        impl $name {
            fn page(all: Vec<$item>, page: &super::input::Page) -> super::output::Json<Self> {
                super::output::Json(Self { total: all.len(), $field: page.of(all) })
            }
        }
    };
}

pub(super) use listing;
