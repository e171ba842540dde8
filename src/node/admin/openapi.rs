//! `/v1/openapi.json`, made from the table of routes and the types of their handlers.

use hyper::StatusCode;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::call::Call;
use super::output::{Json, Reply};
use super::problem::ProblemDocument;
use super::route::{ROUTES, Route};

pub(super) async fn serve(_: Call, (): ()) -> Reply<Map<String, Value>> {
    Ok(Json(document()))
}

fn document() -> Map<String, Value> {
    let settings = SchemaSettings::draft2020_12()
        .with(|it| it.definitions_path = "/components/schemas".into());
    // A field with a default is optional in a request, and always present in a response.
    let mut requests = settings.clone().for_deserialize().into_generator();
    let mut responses = settings.for_serialize().into_generator();
    let mut paths = Map::new();
    for route in ROUTES {
        let mut description = Description {
            operation: json!({}),
            requests: &mut requests,
            responses: &mut responses,
        };
        description.route(route);
        let item = paths.entry(route.path).or_insert_with(|| json!({}));
        item[route.method.as_str().to_lowercase()] = description.operation;
    }
    let mut schemas = responses.take_definitions(true);
    for (name, schema) in requests.take_definitions(true) {
        let other = schemas.insert(name.clone(), schema);
        debug_assert!(other.is_none_or(|it| it == schemas[&name]), "{name} has two schemas");
    }
    let info = json!({
        "title": "Kontiki admin",
        "version": env!("CARGO_PKG_VERSION"),
        "description": "Any node answers; changes are forwarded to the active controller.",
    });
    let fields = [
        ("openapi", json!("3.1.0")),
        ("info", info),
        ("paths", paths.into()),
        // The empty requirement stands for a node without security settings.
        ("security", json!([{ "basic": [] }, { "bearer": [] }, { "certificate": [] }, {}])),
        ("components", json!({ "schemas": schemas, "securitySchemes": security_schemes() })),
    ];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn security_schemes() -> Value {
    json!({
        "basic": { "type": "http", "scheme": "basic", "description": "A PLAIN or SCRAM user" },
        "bearer": { "type": "http", "scheme": "bearer", "bearerFormat": "JWT", "description": "An OAUTHBEARER token, or the token of a console login" },
        "certificate": { "type": "mutualTLS", "description": "Named by ssl.principal.mapping.rules" },
    })
}

/// The OpenAPI operation of one route, to which its input and output types add themselves.
pub(super) struct Description<'a> {
    operation: Value,
    requests: &'a mut SchemaGenerator,
    responses: &'a mut SchemaGenerator,
}

impl Description<'_> {
    fn route(&mut self, route: &Route) {
        let collection = route.path.strip_prefix("/v1/").and_then(|rest| rest.split('/').next());
        self.operation = json!({
            "operationId": format!("{:?}", route.operation),
            "summary": route.summary,
            "tags": [collection.filter(|it| !it.contains('.')).unwrap_or("node")],
        });
        for (name, _) in route.path.split('{').skip(1).filter_map(|rest| rest.split_once('}')) {
            let schema = match name {
                "id" | "partition" => json!({ "type": "integer" }),
                _ => json!({ "type": "string", "minLength": 1 }),
            };
            self.parameter(name, "path", true, schema);
        }
        (route.describe)(self);
        self.problem("default", "A problem document (RFC 9457)");
        if route.operation.is_probe() || route.operation.is_login() {
            self.operation["security"] = json!([]);
        } else {
            self.problem("401", "Missing or invalid credentials");
            self.problem("403", "Not permitted");
        }
    }

    pub(super) fn parameter(&mut self, name: &str, place: &str, required: bool, mut schema: Value) {
        let text = schema.as_object_mut().and_then(|schema| schema.remove("description"));
        let mut parameter =
            json!({ "name": name, "in": place, "required": required, "schema": schema });
        if let Some(text) = text {
            parameter["description"] = text;
        }
        match &mut self.operation["parameters"] {
            Value::Array(parameters) => parameters.push(parameter),
            none => *none = json!([parameter]),
        }
    }

    pub(super) fn body<T: JsonSchema>(&mut self, is_required: bool) {
        let content =
            json!({ "application/json": { "schema": self.requests.subschema_for::<T>() } });
        self.operation["requestBody"] = json!({ "required": is_required, "content": content });
    }

    pub(super) fn json<T: JsonSchema>(&mut self, status: StatusCode, text: &str) {
        let schema = self.responses.subschema_for::<T>().to_value();
        self.response(status, text, Some(("application/json", schema)));
    }

    /// `body` is a media type and a schema.
    pub(super) fn response(&mut self, status: StatusCode, text: &str, body: Option<(&str, Value)>) {
        self.add_response(status.as_str(), text, body);
    }

    fn problem(&mut self, status: &str, text: &str) {
        let schema = self.responses.subschema_for::<ProblemDocument<'_>>().to_value();
        self.add_response(status, text, Some(("application/problem+json", schema)));
    }

    fn add_response(&mut self, status: &str, text: &str, body: Option<(&str, Value)>) {
        let response = &mut self.operation["responses"][status];
        response["description"] = text.into();
        if let Some((media_type, schema)) = body {
            response["content"][media_type]["schema"] = schema;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_describes_its_success_and_every_reference_resolves() {
        let document = Value::from(document());
        for route in ROUTES {
            let method = route.method.as_str().to_lowercase();
            let operation = &document["paths"][route.path][method];
            assert_eq!(operation["summary"], route.summary);
            let responses = operation["responses"].as_object().unwrap();
            let successes: Vec<_> = responses.iter().filter(|it| it.0.starts_with('2')).collect();
            assert!(!successes.is_empty(), "{}", route.path);
            for (status, response) in successes {
                assert_eq!(response["content"].is_object(), status != "204", "{}", route.path);
            }
        }
        let text = document.to_string();
        for (at, prefix) in text.match_indices("#/components/schemas/") {
            let name: String =
                text[at + prefix.len()..].chars().take_while(|c| *c != '"').collect();
            assert!(document["components"]["schemas"][&name].is_object(), "{name}");
            // A number is appended when two types have one name, and would change with the order of the routes.
            assert!(name.chars().all(char::is_alphabetic), "{name} needs a name of its own");
        }
    }
}
