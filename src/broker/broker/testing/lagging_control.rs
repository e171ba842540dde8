//! A control plane whose metadata a test can hold back from one broker.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard, watch};

use crate::broker::control_plane::{ControlPlane, Unanswered};
use crate::controller::{ControllerCall, ControllerReply, Refusal};
use crate::metadata::MetadataImage;
use crate::net::BoxFuture;
use crate::protocol::native::QuorumStatus;

#[derive(Debug)]
pub(in crate::broker) struct LaggingControl {
    inner: Arc<dyn ControlPlane>,
    images: watch::Receiver<Arc<MetadataImage>>,
    gate: Arc<Mutex<()>>,
}

impl LaggingControl {
    pub(super) fn new(inner: Arc<dyn ControlPlane>) -> Arc<Self> {
        let (mut source, gate) = (inner.images(), Arc::<Mutex<()>>::default());
        let (sender, images) = watch::channel(source.borrow_and_update().clone());
        let control = Arc::new(Self { inner, images, gate: gate.clone() });
        tokio::spawn(async move {
            while source.changed().await.is_ok() {
                let _open = gate.lock().await;
                sender.send_replace(source.borrow_and_update().clone());
            }
        });
        control
    }

    /// The broker gets no new image until the guard is dropped.
    pub(in crate::broker) async fn hold(&self) -> OwnedMutexGuard<()> {
        self.gate.clone().lock_owned().await
    }
}

impl ControlPlane for LaggingControl {
    fn images(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.images.clone()
    }

    fn submit(
        &self,
        call: ControllerCall,
        within: Duration,
    ) -> BoxFuture<'static, Result<Result<ControllerReply, Refusal>, Unanswered>> {
        self.inner.submit(call, within)
    }

    fn status(&self) -> QuorumStatus {
        self.inner.status()
    }
}
