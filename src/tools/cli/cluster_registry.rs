//! The client with which commands reach the built-in schema registry, over their connection to the
//! cluster.

use std::sync::Arc;
use std::time::Duration;

use kontiki_schemas::registry::{Call, Code, Failure};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::client::{Admin, Error};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::schema::Registry;
use crate::service::schemas::CallRegistry;
use crate::types::tasks::boxed;

/// How long a command waits for the registry's answer. It exceeds the broker's own timeout, so that
/// the user sees the broker's reason for a failure.
const ANSWER_MAX: Duration = Duration::from_secs(12);

#[derive(Debug, Clone)]
pub struct ClusterRegistry(pub Admin);

impl ClusterRegistry {
    pub async fn call(&self, call: Call) -> Result<Result<String, Failure>, Error> {
        let is_repeatable = call.method != "DELETE";
        let sealed = Sealed::new(&CallRegistry(call));
        Box::pin(self.0.call_one_broker(&sealed, ANSWER_MAX, is_repeatable)).await
    }

    /// Returns true if the cluster's built-in schema registry is enabled. It asks for the schema types, which an
    /// enabled registry lists even during an outage.
    pub async fn is_on(&self) -> Result<bool, Error> {
        match self.call(Call::get("/schemas/types")).await {
            Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => Ok(false),
            answer => Ok(answer?.is_ok()),
        }
    }

    /// Converts this client into a source of schemas for decoding and encoding records. `None` if
    /// the registry is off.
    pub async fn into_source(self) -> Result<Option<Arc<Registry>>, Error> {
        let (is_on, runtime) = (self.is_on().await?, Handle::current());
        let ask = move |call| {
            let (this, (sender, receiver)) = (self.clone(), oneshot::channel());
            runtime.spawn(boxed(async move { _ = sender.send(this.call(call).await) }));
            let answer = receiver.blocking_recv().map_err(|it| Code::Unavailable.because(it))?;
            answer.map_err(|it| Code::Unavailable.because(it))?
        };
        Ok(is_on.then(|| Registry::built_in(Box::new(ask))))
    }
}
