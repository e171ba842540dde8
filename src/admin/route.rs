//! What is served: one table from which the router, the 405 answers and the OpenAPI document are made.

use hyper::{Method, StatusCode};
use matchit::Router;

use super::call::{Answer, Call, json};
use super::problem::Problem;
use super::{configs, health, openapi, topics};
use crate::net::BoxFuture;
use crate::types::nearest;

type Handler = fn(Call) -> BoxFuture<'static, Answer>;

#[derive(Debug)]
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) path: &'static str,
    pub(super) operation: Operation,
    pub(super) summary: &'static str,
    handler: Handler,
}

/// A row is: method, path, OpenAPI operation id, summary, and the handler, in which `.await` and `?` work.
macro_rules! routes {
    ($($method:ident $path:literal $operation:ident $summary:literal |$call:ident| $response:expr,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(super) enum Operation {
            $($operation,)*
        }

        pub(super) const ROUTES: &[Route] = &[$(Route {
            method: Method::$method,
            path: $path,
            operation: Operation::$operation,
            summary: $summary,
            handler: |$call| Box::pin(async move { Ok($response) }),
        },)*];
    };
}

routes! {
    GET "/healthz" Health "Liveness probe: 200 while the process runs"
        |_call| health::health(),
    GET "/readyz" Ready "Readiness probe: 200 when the node has current metadata and its broker is unfenced, else 503 with the reason"
        |call| health::ready(call.node.readiness())?,
    GET "/metrics" Metrics "Metrics in the OpenMetrics text format; docs/metrics.md lists them"
        |call| health::metrics(&call.registry),
    GET "/v1/openapi.json" OpenApi "This document"
        |_call| json(&openapi::document()),
    GET "/v1/health" ClusterHealth "Cluster health, as `kontiki cluster status`; the verdict is in `healthy`"
        |call| json(&call.cluster.health(&call.context).await?),
    GET "/v1/cluster" Cluster "Counts of brokers, topics and partitions"
        |call| json(&call.node.cluster_view(&call.context)?),
    GET "/v1/quorum" Quorum "The metadata quorum as this node sees it"
        |call| json(&call.node.quorum_view(&call.context)?),
    GET "/v1/brokers" Brokers "All brokers"
        |call| json(&call.node.brokers_view(&call.context)?),
    GET "/v1/brokers/{id}" Broker "One broker"
        |call| json(&call.node.broker_view(&call.context, &call.name)?),
    PATCH "/v1/brokers" AlterBrokers "Changes the dynamic defaults of all brokers; null deletes one"
        |call| configs::alter_brokers(&call, None).await?,
    PATCH "/v1/brokers/{id}" AlterBroker "Changes the dynamic configs of one broker; null deletes one"
        |call| configs::alter_brokers(&call, Some(&call.name)).await?,
    POST "/v1/brokers/{id}/drain" DrainBroker "Moves leaders off the broker and removes it from ISRs until it restarts"
        |call| {
            call.body.require_empty()?;
            json(&call.node.drain_broker(&call.context, &call.name).await?)
        },
    GET "/v1/topics" Topics "All topics"
        |call| json(&call.node.topics_view(&call.context)),
    POST "/v1/topics" CreateTopic "Creates a topic; when this returns, every live broker serves it"
        |call| topics::create(call).await?,
    GET "/v1/topics/{name}" Topic "One topic with its partitions and effective configs"
        |call| json(&call.node.topic_view(&call.context, &call.name)?),
    PATCH "/v1/topics/{name}" AlterTopic "Changes configs; null resets one to its default"
        |call| configs::alter_topic(call).await?,
    DELETE "/v1/topics/{name}" DeleteTopic "Deletes a topic; when this returns, no live broker serves it"
        |call| topics::delete(call).await?,
    GET "/v1/topics/{name}/partitions" Partitions "The partitions of a topic"
        |call| json(&call.node.partitions_view(&call.context, &call.name)?),
    GET "/v1/topics/{name}/partitions/{partition}/explain" Explain "A partition's state, its eligible leaders and safe next steps"
        |call| topics::explain(call).await?,
    GET "/v1/groups/{group}" Group "A consumer group's members, offsets and lag, as `kontiki group describe`"
        |call| json(&call.cluster.describe_group(&call.context, &call.name).await?),
}

/// Room for the longest topic name, each character percent-encoded, and more.
const PATH_SIZE_MAX: usize = 1024;

/// Path to the rows of [`ROUTES`] with that path.
pub(super) struct Routes(Router<Vec<&'static Route>>);

/// A row of the table, and the decoded `{id}` or `{name}` and `{partition}` of the path, empty where it has none.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) operation: Operation,
    pub(super) handler: Handler,
    pub(super) argument: String,
    pub(super) partition: String,
}

impl Routes {
    pub(super) fn new() -> Self {
        let mut router = Router::new();
        for route in ROUTES {
            let same_path = ROUTES.iter().filter(|other| other.path == route.path);
            if same_path.clone().next().is_some_and(|first| std::ptr::eq(first, route)) {
                let inserted = router.insert(route.path, same_path.collect());
                inserted.expect("the paths of the table do not conflict");
            }
        }
        Self(router)
    }

    pub(super) fn find(&self, method: &Method, path: &str) -> Result<Found, Problem> {
        if path.len() > PATH_SIZE_MAX {
            let detail = format!("the path is over the limit of {PATH_SIZE_MAX} bytes");
            return Err(Problem::new(StatusCode::URI_TOO_LONG, detail).and_close());
        }
        let matched = self.0.at(path).map_err(|_| unknown_path(path))?;
        // A HEAD is a GET whose body hyper leaves out.
        let wanted = if method == Method::HEAD { &Method::GET } else { method };
        let Some(route) = matched.value.iter().find(|route| route.method == *wanted) else {
            let allowed: Vec<&str> = matched.value.iter().map(|r| r.method.as_str()).collect();
            return Err(Problem::method_not_allowed(method.as_str(), path, allowed.join(", ")));
        };
        let mut arguments = matched.params.iter().map(|(_, value)| percent_decode(value));
        let mut next = || {
            arguments
                .next()
                .unwrap_or_else(|| Some(String::new()))
                .ok_or_else(|| Problem::bad_request(format!("{path} is not percent-encoded UTF-8")))
        };
        Ok(Found {
            operation: route.operation,
            handler: route.handler,
            argument: next()?,
            partition: next()?,
        })
    }
}

fn unknown_path(path: &str) -> Problem {
    let detail = match nearest(path, ROUTES.iter().map(|route| route.path)) {
        Some(known) => format!("there is no {path}; did you mean {known}?"),
        None => format!("there is no {path}; /v1/openapi.json lists the routes"),
    };
    Problem::new(StatusCode::NOT_FOUND, detail)
}

fn percent_decode(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [byte, tail @ ..] = rest {
        rest = tail;
        if *byte != b'%' {
            bytes.push(*byte);
            continue;
        }
        let [high, low, tail @ ..] = rest else { return None };
        let digit = |byte: u8| char::from(byte).to_digit(16);
        bytes.push(u8::try_from(digit(*high)? * 16 + digit(*low)?).ok()?);
        rest = tail;
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_of_the_table_is_found_under_its_own_method() {
        let routes = Routes::new();
        for route in ROUTES {
            let path = route.path.replace("{id}", "7").replace("{name}", "a.b-c");
            let found = routes.find(&route.method, &path).expect("served");
            assert_eq!(found.operation, route.operation);
        }
        assert_eq!(
            routes.find(&Method::HEAD, "/readyz").expect("served").operation,
            Operation::Ready
        );
    }

    #[test]
    fn arguments_are_decoded_and_broken_encodings_refused() {
        let routes = Routes::new();
        let argument = |path| routes.find(&Method::GET, path).map(|found| found.argument);
        assert_eq!(argument("/v1/topics/a%2Eb%20c"), Ok("a.b c".to_owned()));
        for broken in ["/v1/topics/a%2", "/v1/topics/a%zz", "/v1/topics/%ff"] {
            assert!(argument(broken).is_err(), "{broken}");
        }
    }
}
