//! Typed requests to the cluster's built-in schema registry.

use kontiki_schemas::registry::{self, Call, Code, Request, escape};
use kontiki_tools::cli::cluster_registry::ClusterRegistry;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::version::{Version, Versions, path};
use crate::client::{Admin, Error};
use crate::cluster::ClusterService;
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::service::Resource;
use crate::service::schemas::{operation_of, topic_of};

pub(in crate::cli) const LEVEL: &str = "compatibilityLevel";
pub(in crate::cli) const ALIAS: &str = "alias";
const PAGE_SIZE: usize = 256;

pub(in crate::cli) struct Remote(ClusterRegistry);

pub(super) fn refused(failure: registry::Failure) -> Error {
    let code = match failure.http_status() {
        500.. => ErrorCode::LeaderNotAvailable,
        _ => ErrorCode::InvalidRequest,
    };
    Refusal::new(code, failure.message).into()
}

pub(super) fn parse<T: DeserializeOwned>(body: &str) -> Result<T, registry::Failure> {
    serde_json::from_str(body)
        .map_err(|it| Code::BadRequest.because(format!("unexpected answer: {it}")))
}

impl Remote {
    pub(in crate::cli) fn new(admin: &Admin) -> Self {
        Self(ClusterRegistry(admin.clone()))
    }

    pub(super) fn admin(&self) -> &Admin {
        &self.0.0
    }

    pub(in crate::cli) async fn is_on(&self) -> Result<bool, Error> {
        self.0.is_on().await
    }

    pub(in crate::cli) async fn ask<T: DeserializeOwned>(&self, call: Call) -> Result<T, Error> {
        self.answer(call).await?.map_err(refused)
    }

    /// As [`Remote::ask`], but keeps the registry's own error.
    pub(super) async fn answer<T: DeserializeOwned>(
        &self,
        call: Call,
    ) -> Result<Result<T, registry::Failure>, Error> {
        Ok(self.0.call(call).await?.and_then(|it| parse(&it)))
    }

    /// Makes a registry call. Returns `None` if there is no such subject, schema or setting.
    pub(super) async fn find<T: DeserializeOwned>(&self, call: Call) -> Result<Option<T>, Error> {
        match self.0.call(call).await? {
            Err(it) if it.http_status() == 404 && !it.is(Code::NotFound) => Ok(None),
            answer => answer.and_then(|it| parse(&it)).map(Some).map_err(refused),
        }
    }

    /// Returns the `config` or `mode`, as named by `root`, of the registry or of a subject. `None`
    /// if the subject has none of its own.
    pub(in crate::cli) async fn setting(
        &self,
        root: &str,
        subject: Option<&str>,
    ) -> Result<Option<Value>, Error> {
        self.find(Call::get(path(root, subject))).await
    }

    /// Returns the schema versions of all subjects that the user may describe, and whose name or
    /// alias starts with `prefix`.
    pub(in crate::cli) async fn versions(
        &self,
        prefix: &str,
        with_deleted: bool,
    ) -> Result<Versions, Error> {
        let list = format!(
            "/schemas?subjectPrefix={}&deleted={with_deleted}&aliases=true",
            escape(prefix)
        );
        let (mut all, mut limit) = (Versions::new(), PAGE_SIZE);
        loop {
            let last = all.keys().next_back();
            let after =
                last.map_or_else(String::new, |(it, number)| format!("{number}:{}", escape(it)));
            match self.0.call(Call::get(format!("{list}&after={after}&limit={limit}"))).await? {
                Err(too_large) if too_large.is(Code::Unprocessable) && limit > 1 => limit /= 4,
                answer => {
                    let page: Vec<Version> = answer.and_then(|it| parse(&it)).map_err(refused)?;
                    let size = page.len();
                    all.extend(page.into_iter().map(|it| (it.place(), it)));
                    if size < limit {
                        return Ok(all);
                    }
                }
            }
        }
    }

    /// Returns the aliases of `subject` that the user may describe.
    pub(super) async fn aliases(&self, subject: &str) -> Result<Vec<String>, Error> {
        let before = format!("0:{}", escape(subject));
        let list = format!("/schemas?aliases=true&deleted=true&after={before}&limit=1");
        let first: Vec<Version> = self.ask(Call::get(list)).await?;
        Ok(first.into_iter().filter(|it| it.subject == subject).flat_map(|it| it.aliases).collect())
    }

    /// Checks that the user is authorized for a registry call, without making the call.
    pub(in crate::cli) async fn authorize(&self, call: &Call) -> Result<(), Error> {
        let request = Request::route(Call::new(&call.method, &call.target, "")).map_err(refused)?;
        let (operation, _) = operation_of(&request);
        let (service, context) = ClusterService::remote(self.admin().clone());
        service
            .check_access(
                &context,
                operation,
                request.subject().map_or(Resource::Cluster, topic_of),
            )
            .await
    }
}
