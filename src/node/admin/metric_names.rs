//! Removes the samples of `/metrics` that name a topic or group which the caller may not describe.

use crate::service::Resource;

/// The `topic` label of the series that sums all topics beyond `metrics.max.series`. No
/// topic can have this name.
const OTHER_TOPICS: &str = "(other)";
const HIDDEN: &str = "kontiki_hidden_series";
const END: &str = "# EOF\n";

/// Removes from OpenMetrics `text` the samples of topics and groups that `may_describe` rejects. If
/// any are removed, a gauge with their count is added.
pub(super) fn without_hidden(text: String, may_describe: impl Fn(Resource<'_>) -> bool) -> String {
    let is_visible = |(name, value): (&str, String)| match name {
        "topic" => value == OTHER_TOPICS || may_describe(Resource::Topic(&value)),
        "group" => may_describe(Resource::Group(&value)),
        _ => true,
    };
    let (mut shown, mut hidden) = (String::with_capacity(text.len()), 0_usize);
    for line in text.split_inclusive('\n').filter(|line| *line != END) {
        if line.starts_with('#') || labels(line).all(is_visible) {
            shown += line;
        } else {
            hidden += 1;
        }
    }
    if hidden == 0 {
        return text;
    }
    let help = "Series of topics and groups that this caller may not describe.";
    format!("{shown}# HELP {HIDDEN} {help}\n# TYPE {HIDDEN} gauge\n{HIDDEN} {hidden}\n{END}")
}

/// The names and unescaped values of a sample's labels.
fn labels(sample: &str) -> impl Iterator<Item = (&str, String)> {
    let mut rest = sample.split_once('{').map_or("", |(_, rest)| rest);
    std::iter::from_fn(move || {
        let (name, quoted) = rest.trim_start_matches(',').split_once("=\"")?;
        let (mut chars, mut value) = (quoted.chars(), String::new());
        loop {
            match chars.next()? {
                '"' => break,
                '\\' => value.push(chars.next().map(|it| if it == 'n' { '\n' } else { it })?),
                other => value.push(other),
            }
        }
        rest = chars.as_str();
        Some((name, value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_with_hidden_names_are_removed_and_counted() {
        let kept = "# HELP a {topic=\"x\"}.\nplain 1\nsize{topic=\"open\"} 2\nsize{topic=\"(other)\"} 3\n\
                    lag{group=\"g\\\",topic=\\\"x\",topic=\"open\"} 4\n";
        let hidden = "size{topic=\"x\"} 5\nlag{group=\"x\",topic=\"open\"} 6\n\
                      pushed{name=\"n\",topic=\"x\",client_id=\"c\"} 7\n";
        let text = format!("{kept}{hidden}{END}");
        assert_eq!(without_hidden(text.clone(), |_| true), text);
        let shown = without_hidden(text, |resource| {
            matches!(resource, Resource::Topic("open") | Resource::Group("g\",topic=\"x"))
        });
        let added = shown.strip_prefix(kept).expect(&shown);
        assert!(added.starts_with("# HELP kontiki_hidden_series "), "{added}");
        assert!(added.ends_with("\nkontiki_hidden_series 3\n# EOF\n"), "{added}");
    }
}
