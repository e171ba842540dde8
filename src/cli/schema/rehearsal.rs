//! An in-memory copy of the schema registry. Plans and dry runs make their calls on the copy, so the broker's own rules
//! check them, even when one change depends on another.

use std::thread;

use kontiki_schemas::language::common::STACK_SIZE;
use kontiki_schemas::registry::{
    Call, Code, Constraints, Context, Decision, Failure, Request, State,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::remote::{Remote, parse};
use super::version::{Versions, path};
use crate::client::Error;

#[derive(Default)]
pub(in crate::cli) struct Rehearsal {
    state: State,
    offset: i64,
    constraints: Option<Constraints>,
}

impl Rehearsal {
    /// Builds an in-memory copy of the schema registry for dry runs, from `versions` and the registry's global
    /// settings. The settings of subjects are not loaded.
    pub(in crate::cli) async fn of(remote: &Remote, versions: &Versions) -> Result<Self, Error> {
        Self::load(remote, versions, "/kontiki/constraints").await
    }

    /// Builds an in-memory copy of the schema registry in `IMPORT` mode, for the dry run of an import. Also loads the
    /// ids of permanently deleted schemas.
    pub(super) async fn of_import(remote: &Remote, versions: &Versions) -> Result<Self, Error> {
        let mut this = Self::load(remote, versions, "/kontiki/constraints?import=true").await?;
        this.assume("mode", None, &json!({ "mode": "IMPORT" }));
        Ok(this)
    }

    async fn load(remote: &Remote, versions: &Versions, target: &str) -> Result<Self, Error> {
        let mut this = Self::default();
        for ((subject, number), version) in versions {
            let mut value = json!(version);
            if let Value::Object(fields) = &mut value {
                fields.retain(|_, it| !it.is_null());
            }
            this.put(
                &json!({ "keytype": "SCHEMA", "subject": subject, "version": number }),
                &value,
            );
        }
        this.load_settings(remote, None).await?;
        let constraints = remote.ask(Call::get(target)).await?;
        this.state.adopt(&constraints);
        Ok(Self { constraints: Some(constraints), ..this })
    }

    pub(in crate::cli) async fn load_settings(
        &mut self,
        remote: &Remote,
        subject: Option<&str>,
    ) -> Result<(), Error> {
        for root in ["config", "mode"] {
            if let Some(value) = remote.setting(root, subject).await? {
                self.assume(root, subject, &value);
            }
        }
        Ok(())
    }

    pub(super) fn assume(&mut self, root: &str, subject: Option<&str>, value: &Value) {
        self.put(&json!({ "keytype": root.to_uppercase(), "subject": subject }), value);
    }

    fn put(&mut self, key: &Value, value: &Value) {
        self.offset += 1;
        self.state.replay(
            self.offset,
            0,
            key.to_string().as_bytes(),
            Some(value.to_string().as_bytes()),
        );
    }

    /// Returns the `config` or `mode` of the registry or of a subject in the copy, like [`Remote::setting`].
    pub(in crate::cli) fn setting(&self, root: &str, subject: Option<&str>) -> Option<Value> {
        parse(&self.decide(&Call::get(path(root, subject))).ok()?.body).ok()
    }

    /// The different metadata of the live versions of `subject`, newest first.
    pub(in crate::cli) fn metadata_of(&self, subject: &str) -> Vec<Value> {
        self.state.metadata_of(subject)
    }

    /// Executes a call on the copy and applies its changes. A new schema may get a different id than it would in the
    /// cluster.
    pub(in crate::cli) fn ask<T: DeserializeOwned>(&mut self, call: &Call) -> Result<T, Failure> {
        self.execute(&Request::route(call.clone())?)
    }

    pub(super) fn execute<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T, Failure> {
        let Decision { body, records } = self.evaluate(request)?;
        if let Some(Constraints { read_only: Some(cause), .. }) = &self.constraints
            && !records.is_empty()
        {
            return Err(Code::NotPermitted.because(format!("The registry is read-only: {cause}")));
        }
        for record in records {
            self.offset += 1;
            self.state.replay(self.offset, 0, &record.key, record.value.as_deref());
        }
        parse(&body)
    }

    /// Returns the response and the records that a call would produce, without changing the copy.
    pub(super) fn decide(&self, call: &Call) -> Result<Decision, Failure> {
        self.evaluate(&Request::route(call.clone())?)
    }

    fn evaluate(&self, request: &Request) -> Result<Decision, Failure> {
        let decide = || {
            let context = Context {
                default_level: "BACKWARD",
                writer: "",
                may_lack_ids: false,
                read_only: &|| None,
                cluster_id: "",
                wall_ms: 0,
                size_max: self.constraints.as_ref().map_or(usize::MAX, |it| it.size_max),
                is_visible: &|_| true,
                is_cancelled: &|| false,
            };
            self.state.decide(request, &context)
        };
        thread::scope(|scope| {
            let thread = thread::Builder::new().stack_size(STACK_SIZE).spawn_scoped(scope, decide);
            let joined = thread.map_err(|it| Code::Unavailable.because(it))?.join();
            joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}
