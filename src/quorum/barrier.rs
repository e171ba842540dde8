//! The read barrier: waits until this node's metadata has all that the cluster had decided before.

use std::time::Duration;

use crate::controller::{ControllerCall, ControllerRequest};
use crate::{Error, Quorum};

impl Quorum {
    /// Returns when [`Quorum::image`] has all that the active controller had decided at the call. `within` limits only
    /// the wait for the controller's answer.
    pub async fn catch_up(&self, within: Duration) -> Result<(), Error> {
        let call = ControllerCall::new("", ControllerRequest::read_barrier());
        let index = self.submit(call, within).await?.ok().and_then(|reply| reply.index());
        let index = index.ok_or(Error::NoController(within))?;
        let mut images = self.images();
        images.wait_for(|it| it.index >= index).await.map(drop).map_err(|_| Error::ShutDown)
    }
}
