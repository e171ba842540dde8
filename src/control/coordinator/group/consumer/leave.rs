//! How members go: they leave, or they are fenced because they were not heard of or did not give up partitions in time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::heartbeat::{fenced_instance, unknown_instance, unknown_member};
use super::{
    ConsumerGroup, ConsumerRecord, ConsumerSettings, Current, Decision, MemberState, Plan, Timer,
    TimerChange,
};
use crate::controller::Refusal;
use crate::coordinator::Context;
use crate::protocol::kafka::{ConsumerGroupHeartbeatRequest, STATIC_LEAVE_EPOCH};
use crate::types::gather::Gather;

impl ConsumerGroup {
    /// Time-outs of members are over.
    pub fn expire(
        &self,
        name: &str,
        expired: &[(Arc<str>, Timer)],
        context: &Context<'_>,
        settings: &ConsumerSettings,
    ) -> Decision<()> {
        let mut plan = Plan::new(name, self, context, settings);
        let is_over = |(member, timer): &&(Arc<str>, Timer)| match timer {
            Timer::Session | Timer::Join | Timer::Sync => true,
            Timer::Rebalance => self.current(member).state == MemberState::UnrevokedPartitions,
        };
        let members: BTreeSet<_> = expired.iter().filter(is_over).map(|it| it.0.clone()).gather();
        plan.remove(&Vec::from_iter(members));
        plan.done(())
    }

    /// Takes members out of the group, whatever they are doing.
    pub fn remove(
        &self,
        name: &str,
        members: &[Arc<str>],
        context: &Context<'_>,
        settings: &ConsumerSettings,
    ) -> Decision<()> {
        let mut plan = Plan::new(name, self, context, settings);
        plan.remove(members);
        plan.done(())
    }

    /// What begins to run when the group was read from the log.
    pub fn timers(&self, settings: &ConsumerSettings) -> Vec<TimerChange> {
        let mut timers = Vec::new();
        for (member, subscription) in &self.members {
            let classic = subscription.classic.as_ref();
            let session_timeout_ms =
                classic.map_or(settings.session_timeout_ms, |it| it.session_timeout_ms);
            let mut push = |timer, after_ms| {
                timers.push(TimerChange {
                    member: member.clone(),
                    timer,
                    after_ms: Some(after_ms),
                });
            };
            push(Timer::Session, session_timeout_ms);
            let revokes = self.current(member).state == MemberState::UnrevokedPartitions;
            if revokes && classic.is_none() {
                push(Timer::Rebalance, subscription.rebalance_timeout_ms);
            }
        }
        timers
    }
}

impl Plan<'_> {
    /// A member says that it goes; a static one perhaps that it will be back.
    pub(super) fn leave(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Result<(), Refusal> {
        let id: Arc<str> = request.member_id.as_str().into();
        if let Some(instance) = request.instance_id.as_deref() {
            match self.group.instances.get(instance) {
                None => return Err(unknown_instance(instance)),
                Some(owner) if *owner != id => return Err(fenced_instance(&id, instance, owner)),
                Some(_) => {}
            }
        } else if !self.group.members.contains_key(&id) {
            return Err(unknown_member(&id));
        }
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            self.step_aside(&id);
        } else {
            self.remove(&[id]);
        }
        Ok(())
    }

    /// It keeps what it has until its session ends.
    fn step_aside(&mut self, id: &Arc<str>) {
        let aside = Current {
            epoch: STATIC_LEAVE_EPOCH,
            state: MemberState::Stable,
            revoking: BTreeMap::new(),
            ..(*self.group.current(id)).clone()
        };
        self.write(ConsumerRecord::Current(id.clone(), Some(Arc::new(aside))));
        self.set_timer(id, Timer::Rebalance, None);
    }

    pub(super) fn remove(&mut self, members: &[Arc<str>]) {
        let known: Vec<_> =
            members.iter().filter(|member| self.group.members.contains_key(*member)).collect();
        if known.is_empty() {
            return;
        }
        for member in known {
            self.forget(member);
        }
        // What the others have is matched anew when one of them is heard of: who goes must not fail of it.
        self.forget_regexes();
        self.advance_epoch(true);
        if self.group.is_empty() {
            // From now on its offsets grow old.
            let since = (self.group.epoch.epoch, self.context.wall_ms);
            self.write(ConsumerRecord::TargetEpoch(Some(since)));
        }
    }

    /// Nothing is left of the member, and what it had is free.
    pub(super) fn forget(&mut self, id: &Arc<str>) {
        self.write(ConsumerRecord::Current(id.clone(), None));
        self.write(ConsumerRecord::Target(id.clone(), None));
        self.write(ConsumerRecord::Member(id.clone(), None));
        for timer in [Timer::Session, Timer::Rebalance, Timer::Join, Timer::Sync] {
            self.set_timer(id, timer, None);
        }
    }
}
