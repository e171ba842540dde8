//! Reads the text of a `kontiki apply` file: YAML documents or JSON, in the spellings that people, Helm and other
//! generators write.

use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, IgnoredAny, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::file::{At, Configs, File, given, suggestion};
use crate::metadata::config::{ConfigKind, topic_def};

/// The prefix of top-level keys that are ignored, so that they can hold YAML anchors. Docker Compose has the same rule.
const EXTENSION: &str = "x-";

impl File {
    /// Parses the YAML or JSON text, and joins the sections of its documents. Errors never quote the offending line,
    /// which may contain a password.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        /// Limit on the number of YAML nodes. A file of the maximum size stays below it.
        const NODES_MAX: usize = 4 << 20;
        let budget = serde_saphyr::budget! { max_nodes: NODES_MAX, max_events: 2 * NODES_MAX, max_documents: NODES_MAX, enforce_alias_anchor_ratio: false };
        let options = serde_saphyr::options! { with_snippet: false, budget: budget, reject_unsupported_tags: true, coerce_quoted_scalars: true };
        let documents: Vec<Document> = serde_saphyr::from_multiple_with_options(text, options)
            .map_err(|it| reword(&it.render_with_formatter(&serde_saphyr::UserMessageFormatter)))?;
        if let Some(path) = serde_json::from_str(text).ok().as_ref().and_then(find_retyped) {
            return Err(format!(
                "{} must be a string; put it in quotes, also in Helm's values, where 007 becomes 7",
                path.trim_start_matches('.')
            ));
        }
        let mut all = Self::default();
        for Document(file) in documents {
            join(&mut all.topics, file.topics);
            join(&mut all.subjects, file.subjects);
            join(&mut all.roles, file.roles);
            join(&mut all.acls, file.acls);
            join(&mut all.users, file.users);
            join(&mut all.quotas, file.quotas);
            join(&mut all.protections, file.protections);
            join(&mut all.limits, file.limits);
        }
        Ok(all)
    }
}

fn join<T>(section: &mut Option<Vec<T>>, entries: Option<Vec<T>>) {
    if let Some(entries) = entries {
        section.get_or_insert_default().extend(entries);
    }
}

/// Replaces the parser's terms in an error by those of the manual, and adds a hint for an unknown key.
fn reword(error: &str) -> String {
    let text = [
        ("null is not allowed here", "a value is blank"),
        ("invalid type: unit value", "a value is blank"),
        ("invalid boolean", "expected true or false"),
        ("expected string scalar", "expected a single value"),
        ("expected sequence start", "expected a list, as in [a, b] or with `- ` before each entry"),
        ("expected mapping start", "expected keys with values, as in `name: orders`"),
    ]
    .into_iter()
    .fold(error.replace("unexpected event: ", ""), |text, (from, to)| text.replace(from, to));
    let unknown = text.split_once("unknown field `").and_then(|it| it.1.split_once("`, expected"));
    let Some((word, known)) = unknown else { return text };
    let known = known.split(" at line").take(1).flat_map(|it| it.split([' ', ',', '`']));
    let known = Vec::from_iter(known.filter(|it| !["", "one", "of"].contains(it)));
    match suggestion(word, known.iter().copied()) {
        hint if hint.is_empty() && known.contains(&"topics") => {
            format!("{text}; a key that only holds anchors must start with {EXTENSION}")
        }
        hint => format!("{text}{hint}"),
    }
}

/// Returns the path of the first number or boolean in a JSON file where text belongs. JSON is usually generated from
/// YAML, and the generator has then already changed the spelling of such a name.
fn find_retyped(json: &Value) -> Option<String> {
    const TYPED: [&str; 8] = [
        "partitions",
        "replication_factor",
        "configs",
        "version",
        "referenced_as",
        "unchecked",
        "max_partitions",
        "min_replication_factor",
    ];
    match json {
        Value::Number(_) | Value::Bool(_) => Some(String::new()),
        Value::Array(items) => {
            (0..).zip(items).find_map(|(at, it)| Some(format!("[{at}]{}", find_retyped(it)?)))
        }
        Value::Object(fields) => fields
            .iter()
            .filter(|(key, _)| !TYPED.contains(&key.as_str()) && !key.starts_with(EXTENSION))
            .find_map(|(key, it)| Some(format!(".{key}{}", find_retyped(it)?))),
        Value::Null | Value::String(_) => None,
    }
}

/// One YAML document, read without its `x-` keys.
struct Document(File);

impl<'a> Deserialize<'a> for Document {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        struct Sections;
        impl<'a> Visitor<'a> for Sections {
            type Value = File;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("sections such as `topics:`")
            }

            fn visit_map<A: MapAccess<'a>>(self, map: A) -> Result<File, A::Error> {
                File::deserialize(MapAccessDeserializer::new(WithoutExtensions(map)))
            }
        }
        from.deserialize_map(Sections).map(Self)
    }
}

struct WithoutExtensions<A>(A);

impl<'a, A: MapAccess<'a>> MapAccess<'a> for WithoutExtensions<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'a>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.0.next_key::<String>()? {
            if !key.starts_with(EXTENSION) {
                return seed.deserialize(key.into_deserializer()).map(Some);
            }
            self.0.next_value::<IgnoredAny>()?;
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'a>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.0.next_value_seed(seed)
    }
}

/// Deserializes topic configs into Kafka's spelling: lists are joined by commas, and whole numbers lose their exponent.
pub(super) fn topic_configs<'a, D: Deserializer<'a>>(from: D) -> Result<Configs, D::Error> {
    struct Entries;
    impl<'a> Visitor<'a> for Entries {
        type Value = Configs;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("configs such as `retention.ms: 3d`")
        }

        fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Configs, A::Error> {
            let mut configs = Configs::new();
            while let Some(key) = map.next_key::<String>()? {
                let value = match topic_def(&key).map(|it| it.kind) {
                    Some(ConfigKind::List(_) | ConfigKind::Replicas) => {
                        let At { line, value: List(value) } = map.next_value()?;
                        At { line, value }
                    }
                    Some(ConfigKind::Int { .. } | ConfigKind::Long { .. }) => {
                        let At::<String> { line, value } = map.next_value()?;
                        At { line, value: whole_number(&value).unwrap_or(value) }
                    }
                    _ => map.next_value()?,
                };
                configs.insert(key, value);
            }
            Ok(configs)
        }
    }
    from.deserialize_map(Entries)
}

/// Deserializes an optional count, which may be quoted or written as a floating-point number.
pub(super) fn count<'a, D: Deserializer<'a>, T: TryFrom<i128>>(
    from: D,
) -> Result<Option<At<T>>, D::Error> {
    let Some(At::<String> { line, value }) = given(from)? else { return Ok(None) };
    let digits = whole_number(&value).unwrap_or(value);
    let problem = match serde_saphyr::from_str::<i128>(&digits).map(T::try_from) {
        Ok(Ok(value)) => return Ok(Some(At { line, value })),
        Ok(Err(_)) => "the number is out of range",
        Err(_) => "expected a whole number",
    };
    Err(serde::de::Error::custom(format!("{line}: {problem}")))
}

/// Converts a whole number that was printed as a floating-point number, such as `6.048e+08` or `5.0`, into digits.
/// `1.000` is not converted, because it may mean a thousand.
fn whole_number(text: &str) -> Option<String> {
    let number = text.parse::<f64>().ok().filter(|it| it.fract() == 0.0)?;
    // Floating point rounds Kafka's value for "unlimited" up, beyond the range of a long.
    if number == i64::MAX as f64 && text.parse::<i64>().is_err() {
        return Some(i64::MAX.to_string());
    }
    (text.contains(['e', 'E']) || text.ends_with(".0")).then(|| number.to_string())
}

/// The comma-separated value of a list config, which the file may give as a list or as text.
struct List(String);

impl<'a> Deserialize<'a> for List {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        struct Items;
        impl<'a> Visitor<'a> for Items {
            type Value = String;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list, or text with commas")
            }

            fn visit_str<E>(self, text: &str) -> Result<String, E> {
                Ok(text.to_owned())
            }

            fn visit_seq<A: SeqAccess<'a>>(self, mut list: A) -> Result<String, A::Error> {
                let items = std::iter::from_fn(|| list.next_element::<String>().transpose());
                Ok(items.collect::<Result<Vec<_>, _>>()?.join(","))
            }
        }
        from.deserialize_any(Items).map(Self)
    }
}
