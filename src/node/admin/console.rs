//! The web console: its embedded static files, and the admin port's support for its requests.
//! The files contain no cluster data, so they need no login. The console gets all its data from the same routes that
//! scripts use. The gateway of `kontiki dev` serves the same files behind the same guards.

use std::sync::LazyLock;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderMap, HeaderValue, REFERRER_POLICY,
    WWW_AUTHENTICATE,
};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::call::Call;
use super::input::Query;
use super::origin;
use super::output::{Json, Reply, respond};
use super::problem::Problem;
use crate::service::identity::Identity;
use crate::service::inventory::Permissions;

/// The Content Security Policy: the console may load only from its own origin. Trusted Types make the browser refuse
/// markup that is built from strings.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! embed {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("console/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = embed! {
    "api.js" "cluster.js" "demo.js" "format.js" "keyboard.js" "logo.svg" "main.js"
    "permissions.js" "poll.js" "provider.js" "reader.js" "router.js" "scan.js" "sections.js"
    "shell.js" "theme.js" "traffic.js" "views.js"
    "pages/acls.js" "pages/broker.js" "pages/brokers.js" "pages/configs.js" "pages/consumers.js"
    "pages/group.js" "pages/groups.js" "pages/history.js" "pages/links.js" "pages/login.js"
    "pages/conditions.js" "pages/faults.js" "pages/mirrors.js" "pages/moves.js" "pages/tiers.js"
    "pages/nodes.js" "pages/overview.js" "pages/partition.js" "pages/plan.js" "pages/produce.js"
    "pages/quotas.js" "pages/record.js" "pages/records.js" "pages/replicas.js" "pages/search.js"
    "pages/schemas.js" "pages/topic.js" "pages/topics.js" "pages/users.js" "pages/deleted.js"
    "pages/backlog.js" "pages/clients.js" "pages/access.js" "pages/limits.js" "pages/roles.js"
    "pages/team.js" "pages/preview.js" "positions.js"
    "style/controls.css" "style/data.css" "style/layout.css" "style/theme.css"
    "ui/chart.js" "ui/dialog.js" "ui/dom.js" "ui/fields.js" "ui/icons.js" "ui/payload.js"
    "ui/diff.js" "ui/table.js" "ui/widgets.js"
};

/// The URL directory under which [`FILES`] are served. Its name is their digest, so a browser can cache them
/// until the binary changes.
static DIRECTORY: LazyLock<String> = LazyLock::new(|| {
    let digest = FILES.iter().fold(0, |seed, (_, text)| xxh3_64_with_seed(text.as_bytes(), seed));
    format!("console/{digest:016x}/")
});

/// Serves the console file that the request asks for. `None` if it is not a GET or HEAD of such a file.
pub fn file(head: &Parts) -> Option<Response<Full<Bytes>>> {
    if head.method != Method::GET && head.method != Method::HEAD {
        return None;
    }
    let (mut response, caching) = match head.uri.path().strip_prefix('/')? {
        "" => {
            let page = include_str!("console/index.html").replace("console/", &DIRECTORY);
            (respond(page, "text/html; charset=utf-8"), "no-cache")
        }
        // Probes and scrapes do not compute the digest, which reads all files into memory.
        path if path.starts_with("console/") => {
            let name = path.strip_prefix(DIRECTORY.as_str())?;
            let (_, text) = FILES.iter().find(|(known, _)| *known == name)?;
            (respond(*text, media_type(name)), "max-age=31536000, immutable")
        }
        _ => return None,
    };
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(caching));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    Some(response)
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit_once('.') {
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    }
}

pub(super) async fn whoami(call: Call, (): ()) -> Reply<Identity> {
    Ok(Json(call.node.identity(&call.context)))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Resources {
    /// A topic name. The topic need not exist.
    topic: Option<String>,
    /// A group id. The group need not exist.
    group: Option<String>,
}

pub(super) async fn permissions(call: Call, Query(on): Query<Resources>) -> Reply<Permissions> {
    Ok(Json(call.node.permissions(&call.context, on.topic.as_deref(), on.group.as_deref())))
}

pub(super) fn is_sender_of(headers: &HeaderMap) -> bool {
    headers.get("x-requested-with").is_some_and(|sender| sender == "kontiki-console")
}

/// Prefixes the schemes in `WWW-Authenticate` with `Console-`. A browser answers `Basic` with its own dialog, which
/// would cover the console's login form and offers no way to log out.
pub(super) fn rename_challenge(headers: &mut HeaderMap) {
    let Some(challenge) = headers.get(WWW_AUTHENTICATE).and_then(|it| it.to_str().ok()) else {
        return;
    };
    // `error=` begins a further parameter of the scheme before it (RFC 6750 section 3).
    let rename =
        |it: &str| if it.starts_with("error=") { it.to_owned() } else { format!("Console-{it}") };
    let renamed: Vec<_> = challenge.split(", ").map(rename).collect();
    if let Ok(renamed) = HeaderValue::from_str(&renamed.join(", ")) {
        headers.insert(WWW_AUTHENTICATE, renamed);
    }
}

/// Applies the admin port's check of the `Host` and `Origin` headers for another listener, whose names are
/// `localhost` and `hosts`. Returns the error response, or `None` if the request passes.
pub fn refuse_foreign(headers: &HeaderMap, hosts: &[String]) -> Option<Response<Full<Bytes>>> {
    origin::check(headers, &[], |name| hosts.iter().any(|it| it.eq_ignore_ascii_case(name)))
        .err()
        .map(Problem::into_response)
}

/// An error in the admin port's format.
pub fn problem(status: StatusCode, detail: impl Into<String>) -> Response<Full<Bytes>> {
    Problem::new(status, detail).into_response()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use hyper::Request;

    use super::*;
    use crate::admin::fake::FakeNode;
    use crate::admin::handle::handle;
    use crate::admin::route::Routes;
    use crate::admin::{Access, Anonymous, Front};

    #[test]
    fn every_script_style_and_image_is_embedded() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("admin/console");
        let mut on_disk = BTreeSet::new();
        let mut directories = vec![root.clone()];
        while let Some(directory) = directories.pop() {
            for path in directory.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    directories.push(path);
                } else if path
                    .extension()
                    .is_some_and(|it| it == "js" || it == "css" || it == "svg")
                {
                    on_disk.insert(path.strip_prefix(&root).unwrap().display().to_string());
                }
            }
        }
        assert_eq!(on_disk, FILES.iter().map(|(name, _)| (*name).to_owned()).collect());
    }

    async fn send(
        anonymous: Anonymous,
        request: hyper::http::request::Builder,
    ) -> Response<Full<Bytes>> {
        let access = Access { anonymous, ..Access::default() }.into();
        let front = Front { access, ..FakeNode::new().front() };
        handle(front, &Routes::new(), request.body(Full::<Bytes>::default()).unwrap()).await
    }

    #[tokio::test]
    async fn files_need_a_known_host_but_no_login() {
        for path in ["/", &format!("/{}main.js", *DIRECTORY)] {
            let response = send(Anonymous::Nowhere, Request::get(path)).await;
            assert_eq!(response.status(), 200);
            assert_eq!(response.headers()[CONTENT_SECURITY_POLICY], POLICY);
            let proxied = Request::get(path).header("origin", "http://proxy.test");
            assert_eq!(send(Anonymous::Nowhere, proxied).await.status(), 200);
            let foreign = Request::get(path).header("host", "other.test");
            assert_eq!(send(Anonymous::Nowhere, foreign).await.status(), 421);
        }
        for path in ["/v1/whoami", "/console/absent.js"] {
            assert_eq!(send(Anonymous::Nowhere, Request::get(path)).await.status(), 401);
        }
    }

    #[tokio::test]
    async fn only_the_console_gets_a_renamed_challenge() {
        let request = || Request::get("/v1/whoami");
        let from_console = request().header("x-requested-with", "kontiki-console");
        for (request, scheme) in [(request(), "Certificate"), (from_console, "Console-Certificate")]
        {
            let response = send(Anonymous::Nowhere, request).await;
            assert_eq!(response.headers()[WWW_AUTHENTICATE], format!("{scheme} realm=\"kontiki\""));
        }
    }

    #[test]
    fn the_parameters_of_a_challenge_keep_their_names() {
        let challenge = r#"Bearer realm="k", error="invalid_token", OIDC realm="k""#;
        let mut headers =
            HeaderMap::from_iter([(WWW_AUTHENTICATE, HeaderValue::from_static(challenge))]);
        rename_challenge(&mut headers);
        assert_eq!(
            headers[WWW_AUTHENTICATE],
            r#"Console-Bearer realm="k", error="invalid_token", Console-OIDC realm="k""#
        );
    }

    #[tokio::test]
    async fn a_node_has_no_dev_routes() {
        for request in [Request::get("/dev/nodes"), Request::post("/dev/nodes/1/kill")] {
            assert_eq!(send(Anonymous::Everywhere, request).await.status(), 404);
        }
    }
}
