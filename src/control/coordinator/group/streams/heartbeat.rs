//! Handles the heartbeat of a streams group member that joins or stays: updates the group epoch and the target
//! assignment, and builds the response.

use std::sync::Arc;

use super::assignor::{self, Candidate, Offsets};
use super::groups::{Live, Reported};
use super::layout::Layout;
use super::membership::unknown_member;
use super::record::Fact;
use super::tasks::{Role, Task, Tasks, from_lists, to_list};
use super::{Member, Plan};
use crate::controller::{Refusal, invalid};
use crate::coordinator::Context;
use crate::coordinator::group::Caller;
use crate::metadata::config::StreamsValues;
use crate::protocol::kafka::{
    StreamsGroupHeartbeatRequest as Request, StreamsGroupHeartbeatResponse as Response,
    StreamsGroupMetadataValue, StreamsStatus, StreamsTaskOffset,
};

/// The first StreamsGroupHeartbeat version whose clients know the status MISSING_CLIENT_TAGS.
const CLIENT_TAGS_FROM: i16 = 1;

/// One StreamsGroupHeartbeat request, with the settings and state needed to decide it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Heartbeat<'a> {
    pub(super) id: &'a Arc<str>,
    pub(super) request: &'a Request,
    pub(super) caller: &'a Caller,
    pub(super) settings: &'a StreamsValues,
    pub(super) context: &'a Context<'a>,
    /// The group's state that is not persisted, such as member sessions. `None` if the group has no members.
    pub(super) live: Option<&'a Live>,
}

#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) response: Response,
    pub(super) layout: Arc<Layout>,
    pub(super) reported: Reported,
}

impl Heartbeat<'_> {
    pub(super) fn decide(self, plan: &mut Plan) -> Result<Outcome, Refusal> {
        let Self { id, request, settings, .. } = self;
        let lists = request.active_tasks.as_deref().zip(request.standby_tasks.as_deref());
        let owned = lists.map(|(active, standby)| from_lists(active, standby));
        if request.member_epoch == 0 {
            plan.admit(request, settings.size_max)?;
            plan.adopt_topology(request)?;
        } else {
            plan.group.identify(request)?;
            plan.group.check_epoch(request, owned.as_ref())?;
        }
        let topology = plan.group.topology.clone().ok_or_else(|| unknown_member(id))?;
        let cached = self.live.and_then(|live| live.layout_with(self.context.image));
        let layout = cached.unwrap_or_else(|| Arc::new(Layout::new(&topology, self.context.image)));
        let before = plan.group.current(id);
        let is_unknown = |task: &&Task| {
            layout.problem.is_none()
                && !layout.has(task)
                && !before.assigned.contains_key(*task)
                && !before.revoking.contains_key(*task)
        };
        if let Some(task) = owned.iter().flat_map(Tasks::keys).find(is_unknown) {
            let Task { subtopology, partition } = task;
            return invalid(format!("The topology has no task {subtopology}_{partition}."));
        }

        let has_changed = plan.update_member(id, request, self.caller);
        let validated_epoch = if layout.problem.is_none() { topology.epoch } else { -1 };
        self.update_epoch(plan, has_changed, layout.hash, validated_epoch);
        let reported = self.reported(&layout);
        let delay = self.delay(plan);
        if delay.is_none() && plan.group.epoch() > plan.group.assignment_epoch() {
            self.update_targets(plan, &layout, &reported.offsets);
        }
        plan.reconcile(id, owned.as_ref());

        let mut response = self.respond(plan, &before.assigned, owned.as_ref(), &layout);
        let member = plan.group.members.get(id).ok_or_else(|| unknown_member(id))?;
        let status = [
            stale_topology(member, topology.epoch),
            delay,
            layout.problem.clone(),
            self.shutdown(),
            self.missing_tags(member),
        ];
        response.status = Some(status.into_iter().flatten().collect());
        Ok(Outcome { response, layout, reported })
    }

    fn update_epoch(self, plan: &mut Plan, has_changed: bool, hash: i64, validated_epoch: i32) {
        let mut metadata = StreamsGroupMetadataValue {
            epoch: plan.group.epoch(),
            metadata_hash: hash,
            validated_topology_epoch: validated_epoch,
            last_assignment_configs: Some(self.settings.assignment_configs()),
        };
        if has_changed || plan.group.metadata.as_deref() != Some(&metadata) {
            metadata.epoch = metadata.epoch.max(1) + 1;
            plan.write(Fact::Metadata(Some(Arc::new(metadata))));
        }
    }

    /// The member's latest changelog offsets, from this heartbeat or an earlier one. Offsets of unknown tasks in the
    /// request are dropped.
    fn reported(self, layout: &Layout) -> Reported {
        let earlier =
            self.live.and_then(|live| live.reported(self.id)).cloned().unwrap_or_default();
        let latest = |new: &Option<Vec<StreamsTaskOffset>>, earlier| {
            let Some(new) = new else { return earlier };
            let known = new.iter().filter_map(|it| {
                let (id, _) = layout.subtopologies.get_key_value(it.subtopology_id.as_str())?;
                let task = Task { subtopology: id.clone(), partition: it.partition };
                layout.has(&task).then_some((task, it.offset))
            });
            Arc::new(known.collect::<Offsets>())
        };
        Reported {
            offsets: latest(&self.request.task_offsets, earlier.offsets),
            end_offsets: latest(&self.request.task_end_offsets, earlier.end_offsets),
        }
    }

    /// The ASSIGNMENT_DELAYED status, if the initial rebalance delay or the assignment interval postpones a new target
    /// assignment.
    fn delay(self, plan: &Plan) -> Option<StreamsStatus> {
        let Self { settings, context, .. } = self;
        let is_starting = match self.live {
            Some(live) => context.now_ms < live.delayed_until_ms,
            None => settings.initial_rebalance_delay_ms > 0,
        };
        let is_too_soon = plan.group.epoch() > plan.group.assignment_epoch()
            && !plan.group.targets.is_empty()
            && plan.group.assigned.is_some_and(|(_, at_ms)| {
                (0..settings.assignment_interval_ms).contains(&(context.wall_ms - at_ms))
            });
        let config = match (is_starting, is_too_soon) {
            (true, _) => "streams.initial.rebalance.delay.ms",
            (_, true) => "streams.assignment.interval.ms",
            _ => return None,
        };
        let detail = format!("The assignment is delayed by {config}.");
        Some(StreamsStatus::new(StreamsStatus::ASSIGNMENT_DELAYED, detail))
    }

    fn update_targets(self, plan: &mut Plan, layout: &Layout, own_offsets: &Offsets) {
        let group = plan.group.clone();
        let (no_tasks, no_offsets) = (Tasks::new(), Offsets::new());
        let candidates = group.members.iter().map(|(id, member)| {
            let reported = self.live.and_then(|live| live.reported(id));
            let earlier = reported.map_or(&no_offsets, |it| &*it.offsets);
            Candidate {
                process: &member.process_id,
                previous: group.targets.get(id).map_or(&no_tasks, |target| &**target),
                offsets: if id == self.id { own_offsets } else { earlier },
                tags: self.settings.rack_aware_tags.iter().map(|key| tag(member, key)).collect(),
            }
        });
        let targets = assignor::assign(
            &candidates.collect::<Vec<_>>(),
            &layout.tasks(true),
            &layout.tasks(false),
            self.settings.standby_replicas,
        );
        for (id, target) in group.members.keys().zip(targets) {
            if group.targets.get(id).is_none_or(|old| **old != target) {
                plan.write(Fact::Target(id.clone(), Some(Arc::new(target))));
            }
        }
        plan.write(Fact::Assigned(Some((group.epoch(), self.context.wall_ms))));
    }

    fn respond(
        self,
        plan: &Plan,
        before: &Tasks,
        owned: Option<&Tasks>,
        layout: &Layout,
    ) -> Response {
        let Self { id, request, settings, .. } = self;
        let (current, joins) = (plan.group.current(id), request.member_epoch == 0);
        // A member reports its tasks again after a failed heartbeat, whose response may have had new ones.
        let sends_tasks =
            joins || current.assigned != *before || owned.is_some_and(|it| *it != current.assigned);
        let endpoint_epoch = plan.group.endpoint_epoch(layout);
        let sends_endpoints = joins || endpoint_epoch != request.endpoint_information_epoch;
        let endpoints = sends_endpoints.then(|| plan.group.endpoints(layout));
        let lag = settings.acceptable_recovery_lag;
        Response {
            member_id: id.clone().into(),
            member_epoch: current.epoch,
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            task_offset_interval_ms: settings.task_offset_interval_ms,
            acceptable_recovery_lag: lag,
            acceptable_recovery_lag_legacy: i32::try_from(lag).unwrap_or(i32::MAX),
            active_tasks: sends_tasks.then(|| to_list(&current.assigned, Role::Active)),
            standby_tasks: sends_tasks.then(|| to_list(&current.assigned, Role::Standby)),
            warmup_tasks: sends_tasks.then(Vec::new),
            endpoint_information_epoch: endpoint_epoch,
            partitions_by_user_endpoint: endpoints.filter(|it| !joins || !it.is_empty()),
            ..Default::default()
        }
    }

    fn shutdown(self) -> Option<StreamsStatus> {
        let earlier = self.live.and_then(|live| live.shutdown_by.as_ref());
        let member = earlier.or(self.request.shutdown_application.then_some(self.id))?;
        let detail =
            format!("Member {member} failed and asked the whole application to shut down.");
        Some(StreamsStatus::new(StreamsStatus::SHUTDOWN_APPLICATION, detail))
    }

    fn missing_tags(self, member: &Member) -> Option<StreamsStatus> {
        let keys = self.settings.rack_aware_tags.iter().filter(|key| tag(member, key).is_none());
        let missing: Vec<String> = keys.map(|key| format!("client.tag.{key}")).collect();
        (self.caller.version >= CLIENT_TAGS_FROM && !missing.is_empty()).then(|| {
            let detail = format!("Rack-aware standby assignment needs {}.", missing.join(", "));
            StreamsStatus::new(StreamsStatus::MISSING_CLIENT_TAGS, detail)
        })
    }
}

fn tag<'a>(member: &'a Member, key: &str) -> Option<&'a str> {
    member.client_tags.iter().find(|tag| *tag.key == *key).map(|tag| tag.value.as_str())
}

fn stale_topology(member: &Member, epoch: i32) -> Option<StreamsStatus> {
    let own = member.topology_epoch;
    (own < epoch).then(|| {
        let detail = format!("The member has topology epoch {own}, and the group has {epoch}.");
        StreamsStatus::new(StreamsStatus::STALE_TOPOLOGY, detail)
    })
}
