//! Keeps web pages out. A browser on this machine reaches loopback ports for any page that it shows, so a page of
//! somebody else must not be able to act here (cross-site requests) or to read (DNS rebinding).

use std::net::IpAddr;

use hyper::StatusCode;
use hyper::header::{HOST, HeaderMap, ORIGIN};

use super::problem::Problem;

/// Refuses a request whose `Host` is a name that no node of the cluster goes by, or whose `Origin` is another site.
/// `listed` is `admin.host.names`.
pub(super) fn check(
    headers: &HeaderMap,
    listed: &[String],
    is_known: impl Fn(&str) -> bool,
) -> Result<(), Problem> {
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or(""));
    let host = text(HOST);
    if let Some(host) = host
        && !is_ours(host_name(host), &is_known)
    {
        let detail = format!("{host} is not a name of this cluster; add it to admin.host.names");
        return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, detail).and_close());
    }
    if let Some(origin) = text(ORIGIN) {
        let authority = origin.split_once("://").map_or(origin, |(_, authority)| authority);
        // A proxy replaces `Host`, or drops its port. A page of another origin can set neither of the next two headers.
        let name = host_name(authority);
        let is_proxied = match headers.get("sec-fetch-site") {
            // A certificate rules out DNS rebinding.
            Some(site) => {
                site == "same-origin"
                    && (origin.starts_with("https://") || is_ours(name, &is_known))
            }
            None if super::console::is_sender_of(headers) => is_ours(name, &is_known),
            None => listed.iter().any(|it| it.eq_ignore_ascii_case(name)),
        };
        if Some(authority) != host && !is_proxied {
            let detail = format!(
                "cross-origin requests from {origin} are not allowed; if that is a proxy, add its name to admin.host.names"
            );
            return Err(Problem::new(StatusCode::FORBIDDEN, detail).and_close());
        }
    }
    Ok(())
}

fn host_name(host: &str) -> &str {
    let without_port = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    without_port.trim_start_matches('[').trim_end_matches(']')
}

/// Addresses cannot be rebound; names must be known.
fn is_ours(name: &str, is_known: impl Fn(&str) -> bool) -> bool {
    name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok() || is_known(name)
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;
    use crate::admin::{Access, Front, fake};

    #[test]
    fn hosts_and_origins() {
        let access = Access { host_names: vec!["Alias.test".to_owned()], ..Access::default() };
        let front = Front { access: access.into(), ..fake::FakeNode::new().front() };
        let check = |host: &'static str, origin: Option<&'static str>| {
            let mut headers = HeaderMap::new();
            headers.insert(HOST, HeaderValue::from_static(host));
            if let Some(origin) = origin {
                headers.insert(ORIGIN, HeaderValue::from_static(origin));
            }
            check(&headers, &[], |name| front.is_own_host(name))
        };
        for ours in
            ["127.0.0.1:9292", "localhost:9292", "localhost", "[::1]:9292", "node-1.test:80"]
        {
            assert_eq!(check(ours, None), Ok(()), "{ours}");
        }
        assert_eq!(check("alias.test:9292", None), Ok(()));
        assert!(check("evil.example:9292", None).is_err());
        assert_eq!(check("localhost:9292", Some("http://localhost:9292")), Ok(()));
        for foreign in ["http://evil.example", "http://localhost:8000", "null"] {
            assert!(check("localhost:9292", Some(foreign)).is_err(), "{foreign}");
        }
    }

    #[test]
    fn a_page_behind_a_proxy_is_not_cross_origin() {
        const CONSOLE: (&str, &str) = ("x-requested-with", "kontiki-console");
        const SAME: (&str, &str) = ("sec-fetch-site", "same-origin");
        const OTHER: (&str, &str) = ("sec-fetch-site", "same-site");
        for (origin, more, is_allowed) in [
            ("https://kafka.example", &[SAME][..], true),
            ("http://localhost:8080", &[SAME], true),
            ("http://10.0.0.1:8080", &[CONSOLE], true),
            ("http://listed.example:8080", &[], true),
            ("http://rebound.example", &[CONSOLE, SAME], false),
            ("http://rebound.example", &[CONSOLE], false),
            ("https://listed.example:8443", &[CONSOLE, OTHER], false),
            ("http://10.0.0.1:8080", &[], false),
            ("null", &[CONSOLE], false),
        ] {
            let mut headers = HeaderMap::new();
            for (name, value) in [("host", "127.0.0.1:9292"), ("origin", origin)].iter().chain(more)
            {
                headers.insert(*name, HeaderValue::from_static(value));
            }
            let checked = check(&headers, &["listed.example".into()], |it| it == "listed.example");
            assert_eq!(checked.is_ok(), is_allowed, "{origin} {more:?}");
        }
    }
}
