//! Evaluates schema registry requests. Those that parse schemas run on a few threads with a large stack, which bounds
//! their CPU and memory use.

use std::sync::Arc;
use std::thread;

use kontiki_schemas::language::common::STACK_SIZE;
use kontiki_schemas::registry::{Context, Decision, Failure, Request};

use super::peer_calls::Leader;
use super::write::obstacle;
use super::{Schemas, Snapshot, Visibility, unavailable};
use crate::broker::Broker;
use crate::controller::quorum_recovery_count;
use crate::metadata::config::schemas::{self, SCHEMAS_TOPIC};
use crate::metadata::link::Mirror;
use crate::types::tasks::spawn_blocking;
use crate::types::{LeaderEpoch, Uuid, time};

impl Schemas {
    pub(super) async fn work<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let turn = self.worker.clone().acquire_owned().await.map_err(unavailable)?;
        let run = move || {
            let (_turn, thread) =
                (turn, thread::Builder::new().name("schemas".to_owned()).stack_size(STACK_SIZE));
            thread
                .spawn(job)
                .map_err(unavailable)?
                .join()
                .map_err(|_| unavailable("its thread has panicked"))
        };
        spawn_blocking(run).await.map_err(unavailable)?
    }
}

impl Broker {
    pub(super) async fn decide(
        &self,
        snapshot: Arc<Snapshot>,
        request: &Arc<Request>,
        is_visible: &Visibility,
    ) -> Result<Decision, Failure> {
        let image = self.image();
        let partition = Leader::of(&image).map(|it| it.partition);
        let cut_over =
            partition.and_then(|it| Some(image.rows::<Mirror>().get(&it)?.cut_over?.leader_epoch));
        let loss = cut_over.max(partition.and_then(|it| image.unclean.get(&it).copied()));
        let [cluster, topic] = [self.identity.cluster_id(), partition.map(|it| it.topic_id)]
            .map(|it| it.unwrap_or(Uuid::ZERO));
        // A recovered quorum may have forgotten `_schemas`, or which of its replicas are complete.
        let recoveries = quorum_recovery_count(&image);
        let era = if recoveries > 0 { format!("/{recoveries}") } else { String::new() };
        // So may a sole voter with older metadata. Its broker reports the log that it sets aside.
        let has_lost = image.loss_count() > 0;
        let writer = format!("{cluster}/{topic}/{}{era}", loss.unwrap_or(LeaderEpoch::NONE));
        let (level, size_max) = (schemas::default_level(&image), self.config.schemas_size_max);
        let (is_quick, request, is_visible) =
            (request.is_quick(), request.clone(), is_visible.clone());
        let wall_ms = time::wall_ms();
        let waiting = Arc::new(());
        let caller = Arc::downgrade(&waiting);
        let decide = move || {
            let context = Context {
                default_level: &level,
                writer: &writer,
                may_lack_ids: loss.is_some()
                    || recoveries > 0
                    || has_lost
                    || snapshot.end.is_some_and(|it| it.offset > 0),
                cluster_id: &cluster.to_string(),
                wall_ms,
                size_max,
                read_only: &|| match image.following_mirror(SCHEMAS_TOPIC) {
                    Some(_) => Some(format!("{SCHEMAS_TOPIC} is a mirror")),
                    None => obstacle(&image, &snapshot),
                },
                is_visible: &*is_visible,
                is_cancelled: &|| caller.strong_count() == 0,
            };
            snapshot.state.decide(&request, &context)
        };
        if is_quick { decide() } else { self.schemas.work(decide).await? }
    }
}
