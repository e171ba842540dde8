//! Stores a dedicated controller's static `min.insync.replicas` as the cluster's dynamic default.
//!
//! Kafka does this, so its operators may have set the value only on the controllers. Kontiki does the same, unless
//! that would override a broker's file or weaken the built-in default.

use std::time::Duration;

use crate::controller::{
    ConfigChange, ConfigOperation, ControllerCall, ControllerReply, ControllerRequest,
};
use crate::metadata::config::MIN_ISR;
use crate::quorum::Quorum;
use crate::types::log::{debug, info};
use crate::types::tasks::boxed;
use crate::types::{ConfigResource, MetadataIndex};

const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(200);

/// If `min_isr` is at least 2, spawns a task that stores it as the cluster's default. The task ends once the
/// cluster has a default.
pub(super) fn spawn(min_isr: Option<u32>, quorum: &Quorum) {
    if let Some(count @ 2..) = min_isr {
        tokio::spawn(boxed(seed(quorum.clone(), count)));
    }
}

async fn seed(quorum: Quorum, count: u32) {
    let mut images = quorum.images();
    loop {
        // The dry run returns the controller's index: an older image may lack a value that an operator has set.
        if let Some(index) = submit(&quorum, count, true).await {
            let current = images.wait_for(|it| it.index >= index && !it.brokers.is_empty());
            let Ok(image) = current.await.map(|image| image.clone()) else { return };
            if image.has_min_isr_default() {
                return;
            }
            if submit(&quorum, count, false).await.is_some() {
                info!(count, "stored min.insync.replicas as the dynamic cluster default");
                return;
            }
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn submit(quorum: &Quorum, count: u32, validate_only: bool) -> Option<MetadataIndex> {
    let operations = vec![(MIN_ISR.to_owned(), ConfigOperation::Set(count.to_string()))];
    let changes = vec![ConfigChange { resource: ConfigResource::Cluster, operations }];
    let request = ControllerRequest::AlterConfigs { changes, validate_only };
    match quorum.submit(ControllerCall::new("controller", request), TIMEOUT).await {
        Ok(Ok(ControllerReply::AlterConfigs { index, .. })) => Some(index),
        outcome => {
            debug!(?outcome, "cannot store min.insync.replicas yet");
            None
        }
    }
}
