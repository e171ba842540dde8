//! What a handler takes from a request: query parameters and a JSON body. The OpenAPI document is made from the same types.
//!
//! Invariant: a parameter or body that the handler does not take is refused, never ignored.

use hyper::StatusCode;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::body::RequestBody;
use super::openapi::Description;
use super::problem::Problem;
use crate::service::review::{Intent, Review};
use crate::types::nearest;

pub(super) trait Input: Sized + Send + 'static {
    fn read(unread: &mut Unread) -> Result<Self, Problem>;
    fn describe(description: &mut Description<'_>);
}

/// The parts of a request that no [`Input`] has taken yet.
pub(super) struct Unread {
    parameters: Vec<(String, String)>,
    /// The names of the query parameters that the route accepts, for error messages.
    known: Vec<String>,
    body: Option<RequestBody>,
}

impl Unread {
    pub(super) fn new(query: &str, body: RequestBody) -> Self {
        let parameters = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        Self { parameters, known: Vec::new(), body: Some(body) }
    }

    /// Reads the handler's input from the request. Fails if a query parameter or the body is left unused.
    pub(super) fn into_input<I: Input>(mut self) -> Result<I, Problem> {
        let input = I::read(&mut self)?;
        self.finish().map(|()| input)
    }

    /// Takes the `wanted` query parameters out of the request, and converts each to the JSON type that its schema
    /// declares.
    fn take_fields(&mut self, wanted: Vec<Parameter>) -> Result<Map<String, Value>, Problem> {
        let mut fields = Map::new();
        for Parameter { name, schema, .. } in wanted {
            let given: Vec<_> = self.parameters.extract_if(.., |it| it.0 == name).collect();
            let value = match &given[..] {
                [] => None,
                all if schema["type"] == "array" => {
                    let items = all.iter().map(|(_, text)| typed(&name, text, &schema["items"]));
                    Some(items.collect::<Result<Value, _>>()?)
                }
                [(_, text)] => Some(typed(&name, text, &schema)?),
                _ => return Err(Problem::bad_request(format!("{name} is given more than once"))),
            };
            fields.extend(value.map(|value| (name.clone(), value)));
            self.known.push(name);
        }
        Ok(fields)
    }

    fn finish(self) -> Result<(), Problem> {
        if let Some((name, _)) = self.parameters.first() {
            let advice = match nearest(name, self.known.iter().map(String::as_str)) {
                Some(known) => format!("did you mean {known}?"),
                None if self.known.is_empty() => "this route takes none".to_owned(),
                None => format!("this route takes {}", self.known.join(", ")),
            };
            return Err(Problem::bad_request(format!(
                "unknown query parameter {name:?}; {advice}"
            )));
        }
        self.body.map_or(Ok(()), |body| body.require_empty())
    }
}

/// The fields of `T` as query parameters. A list is given by repeating its parameter.
pub(super) struct Query<T>(pub(super) T);

impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for Query<T> {
    fn read(unread: &mut Unread) -> Result<Self, Problem> {
        let fields = unread.take_fields(parameters::<T>())?;
        serde_json::from_value(fields.into())
            .map(Self)
            .map_err(|error| Problem::bad_request(format!("invalid query: {error}")))
    }

    fn describe(description: &mut Description<'_>) {
        for Parameter { name, schema, is_required } in parameters::<T>() {
            description.parameter(&name, "query", is_required, schema);
        }
    }
}

struct Parameter {
    name: String,
    schema: Value,
    is_required: bool,
}

fn parameters<T: JsonSchema>() -> Vec<Parameter> {
    let settings = SchemaSettings::draft2020_12().with(|it| it.inline_subschemas = true);
    parameters_of(&settings.into_generator().into_root_schema_for::<T>().to_value())
}

fn parameters_of(root: &Value) -> Vec<Parameter> {
    let properties = root["properties"].as_object().into_iter().flatten();
    let parameter = |(name, schema): (&String, &Value)| {
        let mut schema = schema.clone();
        // A parameter is left out; it is never null.
        if let Some(first) = schema["type"].get(0).cloned() {
            schema["type"] = first;
        }
        if let Some(Value::Array(names)) = schema.get_mut("enum") {
            names.retain(|name| !name.is_null());
        }
        let is_required = root["required"].as_array().is_some_and(|all| all.contains(&json!(name)));
        Parameter { name: name.clone(), schema, is_required }
    };
    properties.map(parameter).collect()
}

fn typed(name: &str, text: &str, schema: &Value) -> Result<Value, Problem> {
    let invalid = |expected: &str| {
        Problem::bad_request(format!("query parameter {name} is {text:?}; expected {expected}"))
    };
    if schema["type"] == "integer" {
        let (min, max) = (schema["minimum"].as_i64(), schema["maximum"].as_i64());
        let range = min.unwrap_or(i64::MIN)..=max.unwrap_or(i64::MAX);
        let number = text.parse().ok().filter(|number| range.contains(number));
        return number.map(|number: i64| number.into()).ok_or_else(|| match (min, max) {
            (Some(min), Some(max)) => invalid(&format!("a whole number from {min} to {max}")),
            (Some(min), None) => invalid(&format!("a whole number of at least {min}")),
            (None, _) => invalid("a whole number"),
        });
    }
    if schema["type"] == "boolean" {
        return text.parse().map(Value::Bool).map_err(|_| invalid("true or false"));
    }
    Ok(text.into())
}

/// The request body.
pub(super) struct Body<T>(pub(super) T);

impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for Body<T> {
    fn read(unread: &mut Unread) -> Result<Self, Problem> {
        unread.body.take().unwrap_or_default().json().map(Self)
    }

    fn describe(description: &mut Description<'_>) {
        description.body::<T>(true);
    }
}

/// A request body that may be left out.
pub(super) struct OptionalBody<T>(pub(super) T);

impl<T: DeserializeOwned + JsonSchema + Default + Send + 'static> Input for OptionalBody<T> {
    fn read(unread: &mut Unread) -> Result<Self, Problem> {
        let body = unread.body.take().unwrap_or_default();
        body.require_empty().map(|()| T::default()).or_else(|_| body.json()).map(Self)
    }

    fn describe(description: &mut Description<'_>) {
        description.body::<T>(false);
    }
}

impl Input for () {
    fn read(_: &mut Unread) -> Result<Self, Problem> {
        Ok(())
    }

    fn describe(_: &mut Description<'_>) {}
}

impl<A: Input, B: Input> Input for (A, B) {
    fn read(unread: &mut Unread) -> Result<Self, Problem> {
        Ok((A::read(unread)?, B::read(unread)?))
    }

    fn describe(description: &mut Description<'_>) {
        A::describe(description);
        B::describe(description);
    }
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct DryRun {
    /// If true, validates the request and shows its effect, but changes nothing.
    #[serde(default)]
    pub(super) dry_run: bool,
}

/// The query parameters of a change that can delete records.
#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
pub(super) struct Consent {
    /// If true, validates the request and shows its effect, but changes nothing.
    #[serde(default)]
    pub(super) dry_run: bool,
    /// If true, the change is made even if it loses records. Otherwise such a change gets status 409.
    #[serde(default)]
    force: bool,
}

impl Consent {
    pub(super) fn intent(self) -> Intent {
        Intent::of(self.dry_run, self.force)
    }

    /// Fails if `review` has a loss that the caller has not confirmed.
    pub(super) fn covers(self, review: &Review) -> Result<(), Problem> {
        self.intent().obstacle(review).map_or(Ok(()), |loss| {
            let detail = format!("{loss}; nothing was changed; add ?force=true to go on");
            Err(Problem::new(StatusCode::CONFLICT, detail))
        })
    }
}

/// The input of a route that changes something: a JSON body and the `dry_run` query parameter.
pub(super) type Change<T> = (Body<T>, Query<DryRun>);

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Page {
    /// The maximum number of items to return. Default: no limit.
    #[schemars(range(min = 1))]
    limit: Option<usize>,
    /// The number of items to skip.
    #[serde(default)]
    offset: usize,
}

impl Page {
    pub(super) fn of<T>(&self, all: Vec<T>) -> Vec<T> {
        all.into_iter().skip(self.offset).take(self.limit.unwrap_or(usize::MAX)).collect()
    }
}

/// The input of a list route: the filter `T` and the paging parameters, both from the query string.
pub(super) type Filtered<T> = (Query<T>, Query<Page>);

/// Returns true if `name` contains the search text `wanted`, ignoring case, or if there is no search text.
pub(super) fn contains(name: &str, wanted: Option<&String>) -> bool {
    wanted.is_none_or(|wanted| name.to_lowercase().contains(&wanted.to_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Deserialize, JsonSchema)]
    struct Sample {
        name: String,
        #[serde(default)]
        partition: Vec<i32>,
    }

    fn read(query: &str) -> Result<(Sample, Vec<u8>), String> {
        let input = Unread::new(query, RequestBody::default()).into_input::<Filtered<Sample>>();
        let (Query(sample), Query(page)) = input.map_err(|problem| format!("{problem:?}"))?;
        Ok((sample, page.of(vec![1, 2, 3, 4])))
    }

    #[test]
    fn parameters_are_typed_decoded_and_may_repeat() {
        let sample = Sample { name: "7 é&".to_owned(), partition: vec![2, 0] };
        let query = "partition=2&name=7+%C3%A9%26&limit=2&partition=0&offset=1";
        assert_eq!(read(query), Ok((sample, vec![2, 3])));
        assert!(read("name=&offset=9").unwrap().1.is_empty());
    }

    #[test]
    fn a_bad_parameter_is_named() {
        for (query, mentions) in [
            ("", "missing field `name`"),
            ("name=a&name=b", "name is given more than once"),
            ("name=a&limit=0", "at least 1"),
            ("name=a&offset=-1", "offset"),
            ("name=a&partition=0,1", "partition"),
            ("name=a&limt=1", "did you mean limit"),
            ("name=a&zzzzzzzz", "takes name, partition, limit, offset"),
        ] {
            let problem = read(query).unwrap_err();
            assert!(problem.contains(mentions), "{query}: {problem}");
        }
    }
}
