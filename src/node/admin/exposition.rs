//! The two text formats of `/metrics`: OpenMetrics and Prometheus text. They have the same samples,
//! but declare counters differently.

use hyper::header::{ACCEPT, HeaderMap};

pub(super) fn accepts_openmetrics(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|range| {
        let mut parts = range.split(';').map(str::trim);
        let is_refused =
            |part: &str| part.strip_prefix("q=").is_some_and(|q| q.parse() == Ok(0.0_f32));
        parts.next().is_some_and(|it| it.eq_ignore_ascii_case("application/openmetrics-text"))
            && !parts.any(is_refused)
    })
}

/// Rewrites OpenMetrics as Prometheus text 0.0.4, which declares a counter by the name of its samples.
///
/// `# UNIT` and `# EOF` lines stay: they are comments there.
pub(super) fn to_prometheus_text(openmetrics: &str) -> String {
    let mut text = String::with_capacity(openmetrics.len() + 1024);
    let mut lines = openmetrics.split_inclusive('\n').peekable();
    while let Some(line) = lines.next() {
        // The encoder writes the help of a family directly before its type.
        let help = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' '));
        if let Some((name, help)) = help
            && lines.next_if(|next| *next == format!("# TYPE {name} counter\n")).is_some()
        {
            text += &format!("# HELP {name}_total {help}# TYPE {name}_total counter\n");
        } else {
            text += line;
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::metrics::counter::Counter;
    use prometheus_client::metrics::gauge::Gauge;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn only_the_declarations_of_counters_change() {
        let mut registry = Registry::default();
        registry.register("requests", "All requests", Counter::<u64>::default());
        registry.register("open", "A gauge, not a counter", Gauge::<i64>::default());
        let mut openmetrics = String::new();
        encode(&mut openmetrics, &registry).unwrap();
        assert_eq!(
            to_prometheus_text(&openmetrics),
            "# HELP requests_total All requests.\n# TYPE requests_total counter\nrequests_total 0\n\
             # HELP open A gauge, not a counter.\n# TYPE open gauge\nopen 0\n# EOF\n"
        );
    }

    #[test]
    fn openmetrics_must_be_asked_for() {
        assert!(!accepts_openmetrics(&HeaderMap::new()));
        for (accept, expected) in [
            ("*/*", false),
            ("text/plain;version=0.0.4", false),
            ("text/plain, application/openmetrics-text; q=0", false),
            ("application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5", true),
            ("text/plain;q=0.2, Application/OpenMetrics-Text; q=0.75", true),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]);
            assert_eq!(accepts_openmetrics(&headers), expected, "{accept}");
        }
    }
}
