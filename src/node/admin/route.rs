//! What is served: one table from which the router, the 405 answers and the OpenAPI document are made.

use hyper::{Method, StatusCode};
use matchit::Router;
use percent_encoding::percent_decode_str;

use super::call::{Answer, Call};
use super::input::{Input, Unread};
use super::openapi::{self, Description};
use super::output::Output;
use super::problem::Problem;
use super::{
    acls, brokers, clients, cluster, configs, deleted_topics, groups, health, links, loggers, losses, moves, operations, protections, quotas, records, roles, subjects,
    topic_limits, topics, users,
};
use crate::net::BoxFuture;
use crate::types::nearest;

type Handler = fn(Call, Unread) -> BoxFuture<'static, Answer>;

#[derive(Debug)]
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) path: &'static str,
    pub(super) operation: Operation,
    pub(super) summary: &'static str,
    handler: Handler,
    /// Adds the handler's input and output types.
    pub(super) describe: fn(&mut Description<'_>),
}

fn serve<I: Input, O: Output, F: Future<Output = Result<O, Problem>> + Send + 'static>(
    handler: fn(Call, I) -> F,
    call: Call,
    unread: Unread,
) -> BoxFuture<'static, Answer> {
    Box::pin(async move {
        let input = unread.into_input()?;
        handler(call, input).await.map(O::into_response)
    })
}

fn describe<I: Input, O: Output, F: Future<Output = Result<O, Problem>>>(
    _: fn(Call, I) -> F,
    description: &mut Description<'_>,
) {
    I::describe(description);
    O::describe(description);
}

/// A row is: method, path, OpenAPI operation id, handler and summary.
macro_rules! routes {
    ($($method:ident $path:literal $operation:ident $handler:path, $summary:literal;)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(super) enum Operation {
            $($operation,)*
        }

        pub(super) const ROUTES: &[Route] = &[$(Route {
            method: Method::$method,
            path: $path,
            operation: Operation::$operation,
            summary: $summary,
            handler: |call, unread| serve($handler, call, unread),
            describe: |description| describe($handler, description),
        },)*];
    };
}

routes! {
    GET "/healthz" Health health::health, "Liveness probe: 200 while the process runs";
    GET "/readyz" Ready health::readiness, "Readiness probe: 200 when the node has current metadata and its broker is unfenced, else 503 with the reason";
    GET "/safe-to-stop" SafeToStop health::safe_to_stop, "Probe for rolling restarts: 200 when stopping this node stops neither writes nor the quorum, else 503 with the reason";
    GET "/metrics" Metrics health::metrics, "Metrics in the Prometheus text format, or in OpenMetrics if Accept names it; docs/metrics.md lists them";
    GET "/v1/openapi.json" OpenApi openapi::serve, "This document";
    GET "/v1/loggers" Loggers loggers::list, "The log levels of this node";
    PATCH "/v1/loggers" AlterLoggers loggers::alter, "Changes log levels of this node until it stops";

    GET "/v1/whoami" Whoami super::console::whoami, "The caller's principal and permissions on the cluster, and the node that answers";
    GET "/v1/permissions" Permissions super::console::permissions, "The operations that the caller may perform on the cluster, a topic and a group";

    POST "/v1/logins/begin" BeginLogin super::logins::begin, "Begins a console login, and returns the URL of the identity provider";
    POST "/v1/logins" FinishLogin super::logins::finish, "Exchanges the identity provider's code for the bearer token of a console login";
    DELETE "/v1/logins/current" Logout super::logins::log_out, "Ends the console login whose token the request carries";

    GET "/v1/health" ClusterHealth cluster::health, "Cluster health, as `kontiki cluster status`; the verdict is in `healthy`";
    GET "/v1/cluster" Cluster cluster::summary, "Counts of brokers, topics and partitions";
    GET "/v1/cluster/traffic" Traffic cluster::traffic, "The byte counters and produce latency of every broker; two readings give rates";
    GET "/v1/cluster/configs" ClusterConfigs configs::of_cluster, "The defaults of all brokers";
    GET "/v1/cluster/upgrade" Upgrade cluster::upgrade, "The format level, and the levels that each node supports";
    POST "/v1/cluster/upgrade" FinalizeUpgrade cluster::finalize, "Raises the format level; nodes cannot go back to an older release afterwards";
    GET "/v1/metadata" Metadata cluster::metadata, "Controller, brokers, configs, assignments and partition state in one document";
    GET "/v1/metadata/log" MetadataLog cluster::metadata_log, "Who changed what, when and why, newest first";

    GET "/v1/quorum" Quorum cluster::quorum, "The metadata quorum as this node sees it";
    PUT "/v1/quorum/voters/{id}" AddVoter cluster::add_voter, "Makes a node a voter";
    DELETE "/v1/quorum/voters/{id}" RemoveVoter cluster::remove_voter, "Makes a voter a learner";
    POST "/v1/quorum/transfer" TransferController cluster::transfer, "Makes another voter the active controller";

    GET "/v1/brokers" Brokers cluster::brokers, "Lists brokers";
    PATCH "/v1/brokers" AlterBrokers configs::alter_brokers, "Changes the dynamic defaults of all brokers; null deletes one";
    GET "/v1/brokers/{id}" Broker cluster::broker, "One broker";
    PATCH "/v1/brokers/{id}" AlterBroker configs::alter_brokers, "Changes the dynamic configs of one broker; null deletes one";
    GET "/v1/brokers/{id}/configs" BrokerConfigs configs::of_broker, "The effective configs of one broker";
    POST "/v1/brokers/{id}/drain" DrainBroker brokers::drain, "Moves leaders off the broker and removes it from ISRs until it is undrained or restarts";
    DELETE "/v1/brokers/{id}/drain" UndrainBroker brokers::undrain, "Ends a drain";
    GET "/v1/brokers/{id}/safe-to-stop" CheckStop brokers::check_stop, "Whether stopping the node stops neither writes nor the quorum";
    GET "/v1/brokers/{id}/log-dirs" LogDirs brokers::log_dirs, "The broker's log directories, and the moves between them";
    POST "/v1/brokers/{id}/log-dirs/moves" MoveLogs brokers::move_logs, "Starts moving replicas to another log directory";
    DELETE "/v1/brokers/{id}/log-dirs/moves" CancelLogMoves brokers::cancel_log_moves, "Cancels the moves between log directories";

    GET "/v1/operations" Operations operations::list, "The running operation and the latest ended ones, newest first";
    GET "/v1/operations/{id}" DescribeOperation operations::describe, "The progress of an operation";
    PATCH "/v1/operations/{id}" ThrottleOperation operations::throttle, "Changes the throttle of the running operation";
    DELETE "/v1/operations/{id}" CancelOperation operations::cancel, "Cancels the running operation; finished moves stay";
    POST "/v1/cluster/balance" Balance operations::balance, "Starts an operation that evens out racks, bytes, replicas and leaders";
    GET "/v1/cluster/balancer" Balancer operations::balancer, "The settings of continuous balancing";
    PUT "/v1/cluster/balancer" SetBalancer operations::set_balancer, "Turns continuous balancing on or off";
    POST "/v1/brokers/{id}/decommission" Decommission operations::decommission, "Starts an operation that empties the broker and removes it from the cluster";
    PUT "/v1/topics/{name}/replication-factor" SetReplicationFactor operations::set_replication_factor, "Starts an operation that changes the replication factor";
    POST "/v1/reassignments/plan" ApplyPlan operations::apply_plan, "Starts an operation from Kafka's reassignment JSON";

    GET "/v1/topics" Topics topics::list, "Lists topics";
    POST "/v1/topics" CreateTopic topics::create, "Creates a topic; when this returns, every live broker serves it";
    GET "/v1/topics/{name}" Topic topics::describe, "One topic with its partitions and effective configs";
    PATCH "/v1/topics/{name}" AlterTopic configs::alter_topic, "Changes configs; null resets one to its default";
    DELETE "/v1/topics/{name}" DeleteTopic topics::delete, "Deletes a topic; when this returns, no live broker serves it";
    GET "/v1/topics/{name}/configs" TopicConfigs configs::of_topic, "The effective configs of a topic";
    GET "/v1/topics/{name}/partitions" Partitions topics::partitions, "Lists the partitions of a topic";
    POST "/v1/topics/{name}/partitions" AddPartitions topics::add_partitions, "Raises the partition count";
    GET "/v1/topics/{name}/partitions/{partition}/explain" Explain topics::explain, "A partition's state, its eligible leaders and safe next steps";
    GET "/v1/topics/{name}/partitions/{partition}/compare" CompareReplicas topics::compare, "Compares the replicas of a partition byte for byte";
    GET "/v1/topics/{name}/records" BrowseRecords records::read::browse, "Reads or searches a page of records, or waits for new ones";
    POST "/v1/topics/{name}/records" ProduceRecords records::write::produce, "Writes records with acks=all";
    POST "/v1/topics/{name}/trim" TrimTopic topics::trim, "Deletes the records before a position";

    GET "/v1/reassignments" Reassignments moves::progress, "The reassignments in progress, with the bytes and time left";
    POST "/v1/reassignments" MoveBroker moves::move_broker, "Starts moving the replicas of one broker to another";
    PUT "/v1/reassignments/{name}/{partition}" MovePartition moves::move_partition, "Starts moving a partition to other replicas";
    DELETE "/v1/reassignments/{name}/{partition}" CancelMove moves::cancel, "Cancels the reassignment of a partition";
    POST "/v1/elections/preferred" ElectPreferred moves::elect_preferred, "Moves leaders back to their preferred replicas";
    POST "/v1/elections/unclean" ElectUnclean moves::elect_unclean, "Elects a replica of a leaderless partition although it may lack acknowledged records";

    GET "/v1/groups" Groups groups::list, "Lists consumer groups";
    GET "/v1/groups/{group}" Group groups::describe, "A consumer group's members, offsets and lag, as `kontiki group describe`";
    PATCH "/v1/groups/{group}" AlterGroup configs::alter_group, "Changes the configs of a group; null resets one to its default";
    DELETE "/v1/groups/{group}" DeleteGroup groups::delete, "Deletes a group without members, and its offsets";
    GET "/v1/groups/{group}/configs" GroupConfigs configs::of_group, "The effective configs of a group";
    POST "/v1/groups/{group}/reset-offsets" ResetOffsets groups::reset_offsets, "Sets the offsets of a group without members";

    GET "/v1/clients" Clients clients::list, "Lists the clients of all brokers with their rates, as `kontiki client list`";

    GET "/v1/transactions" Transactions groups::transactions, "Lists transactional ids";
    GET "/v1/transactions/{transactional_id}" Transaction groups::transaction, "The state and partitions of a transaction";
    POST "/v1/transactions/{transactional_id}/abort" AbortTransaction groups::abort, "Aborts the open transaction and fences its producer";

    GET "/v1/subjects" Subjects subjects::list, "Lists the subjects of the built-in schema registry";
    GET "/v1/subjects/{name}" Subject subjects::describe, "A subject's versions, compatibility level and mode";
    GET "/v1/subjects/{name}/versions/{version}" SubjectVersion subjects::version, "The schema and references of a version, which is a number or `latest`";

    GET "/v1/tiered-storage" TieredStorage topics::tiered_storage, "Each broker's bucket, and the offsets and sizes of tiered partitions";

    GET "/v1/links" Links links::list, "Lists cluster links with their lag";
    POST "/v1/links" CreateLink links::create, "Starts mirroring another cluster; a dry run reports what would not carry over";
    GET "/v1/links/{name}" Link links::describe, "One link with its mirror partitions";
    PATCH "/v1/links/{name}" AlterLink links::alter, "Changes the source's address or credentials, the selection or the settings";
    DELETE "/v1/links/{name}" DeleteLink links::delete, "Deletes a link whose topics are cut over; the topics stay";
    POST "/v1/links/{name}/pause" PauseLink links::pause, "Stops copying until the link is resumed";
    POST "/v1/links/{name}/resume" ResumeLink links::resume, "Copies again after a pause, and retries failed mirrors";
    POST "/v1/links/{name}/resync" ResyncMirrors links::resync, "Sets the logs of the named mirror topics aside, and copies them again";
    POST "/v1/links/{name}/promote" PromoteLink links::promote, "Makes mirror topics writable once the source is no longer written and all is copied";
    POST "/v1/links/{name}/failover" FailOverLink links::fail_over, "Makes mirror topics writable at once; what is not copied stays at the source";
    POST "/v1/links/{name}/rollback" RollBackLink links::roll_back, "Writes the records since the cut-over to the source, and moves the groups back";
    GET "/v1/links/{name}/verify" VerifyLink links::verify, "Compares the mirrors with the source; the verdict is in `equal`";
    POST "/v1/links/{name}/unfence" UnfenceSource links::unfence, "Lifts the fences that the link has set at the source";
    POST "/v1/links/{name}/resync-group" ResyncGroup links::resync_group, "Replaces a group's own offsets in mirrors with the source's";
    POST "/v1/links/{name}/tasks" StartLinkTask links::tasks::create, "Starts a promotion, rollback or verification that may outlast a request";
    GET "/v1/links/{name}/tasks/{task}" LinkTask links::tasks::describe, "The progress and the result of a task that this node runs";

    GET "/v1/acls" Acls acls::list, "Lists ACLs";
    POST "/v1/acls" AddAcls acls::add, "Adds ACLs";
    DELETE "/v1/acls" RemoveAcls acls::remove, "Removes the ACLs that match a filter";
    GET "/v1/acls/explain" ExplainAccess acls::explain, "Why an operation is allowed or denied";

    GET "/v1/roles" Roles roles::list, "Lists roles and their members";
    POST "/v1/roles" CreateRole roles::create, "Creates a role, with the ACLs of a template";
    GET "/v1/roles/{role}" Role roles::describe, "A role's members and ACLs";
    DELETE "/v1/roles/{role}" DeleteRole roles::delete, "Deletes a role and its ACLs";
    POST "/v1/roles/{role}/members" AddRoleMembers roles::add_members, "Adds users or groups to a role";
    DELETE "/v1/roles/{role}/members" RemoveRoleMember roles::remove_member, "Removes a member; when this returns, no live broker grants it the role's rights";

    GET "/v1/users" Users users::list, "Lists SCRAM users";
    POST "/v1/users" CreateUser users::create, "Creates a SCRAM user";
    GET "/v1/users/{user}" User users::describe, "The mechanisms of a SCRAM user";
    PATCH "/v1/users/{user}" SetPassword users::set_password, "Changes the password of a SCRAM user";
    DELETE "/v1/users/{user}" DeleteUser users::delete, "Deletes a SCRAM user, or one of its credentials, and closes its connections; its ACLs and quotas stay";
    DELETE "/v1/users/{user}/logins" EndLogins super::logins::end_all, "Ends all console logins of a user; when this returns, no live broker accepts them";

    GET "/v1/deleted-topics" DeletedTopics deleted_topics::list, "Lists the deleted topics that can still be undeleted";
    POST "/v1/deleted-topics/{id}/undelete" UndeleteTopic deleted_topics::undelete, "Brings a deleted topic back, with its records, configs and group offsets";
    DELETE "/v1/deleted-topics/{id}" PurgeTopic deleted_topics::purge, "Removes a deleted topic for good";
    DELETE "/v1/losses" ConfirmLosses losses::confirm, "Confirms the recorded losses of records and metadata, which ends their condition";
    GET "/v1/protections" Protections protections::list, "Lists the protected topics and prefixes";
    POST "/v1/protections" Protect protections::add, "Protects a topic or a prefix against deletion, trims and a shorter retention";
    DELETE "/v1/protections" Unprotect protections::remove, "Removes a protection";
    GET "/v1/limits" Limits topic_limits::list, "Lists the limits of topics and prefixes, with their present use";
    POST "/v1/limits" SetLimits topic_limits::set, "Limits the partitions, replication factor or retention of a topic or a prefix";
    DELETE "/v1/limits" LiftLimits topic_limits::lift, "Lifts limits of a topic or a prefix";

    GET "/v1/quotas" Quotas quotas::list, "Lists client quotas";
    PATCH "/v1/quotas" SetQuotas quotas::set, "Sets quotas of one entity";
    DELETE "/v1/quotas" DeleteQuotas quotas::delete, "Deletes quotas of one entity";
    GET "/v1/quotas/explain" ExplainQuotas quotas::explain, "The quotas that apply to a client";
}

impl Operation {
    /// Probes need no login, and are answered under any host name.
    pub(super) fn is_probe(self) -> bool {
        matches!(self, Self::Health | Self::Ready | Self::SafeToStop)
    }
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
        let mut arguments = matched.params.iter().map(|(_, value)| percent_decode_str(value).decode_utf8());
        let mut next = || {
            arguments
                .next()
                .map_or(Ok(String::new()), |it| it.map(String::from))
                .map_err(|_| Problem::bad_request(format!("{path} is not percent-encoded UTF-8")))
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
        assert_eq!(argument("/v1/topics/a%2"), Ok("a%2".to_owned()));
        assert_eq!(argument("/v1/topics/a%zz"), Ok("a%zz".to_owned()));
        assert!(argument("/v1/topics/%ff").is_err());
    }
}
