//! Changes roles and console logins, and checks that every broker decides by each change that was answered.
//!
//! A request without an answer can arrive at any later time, so its role or login is neither changed nor checked again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_broker::broker::Broker;
use kontiki_control::controller::envelope::Request;
use kontiki_control::controller::logins::{ChangeLogin, EndLogins};
use kontiki_control::controller::roles::{ChangeRole, RoleChange};
use kontiki_control::controller::{ControllerCall, ControllerReply};
use kontiki_control::metadata::MetadataImage;
use kontiki_control::metadata::demotion::Demotion;
use kontiki_control::metadata::logins::{ConsoleLogin, LoginKey};
use kontiki_control::metadata::security::{
    AclBinding, AclOperation, AclPermission, Authorization, PatternType, ResourceType,
};
use kontiki_protocol::protocol::{ErrorCode, RefusalReason};
use kontiki_protocol::types::simulation::mark;
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{MetadataIndex, NodeId, Uuid, random};
use kontiki_security::acl::{self, AclFollower, AclSettings, Groups};
use kontiki_verify::model::Anomaly;

use super::driver::{Driver, HEALED_WITHIN, LOOK_EVERY};
use super::requests::{REQUEST_TIMEOUT, retry};
use super::{elapsed, limits, note};
use crate::nemesis::pick;

const EVERYWHERE: &str = "a change of access is checked on all live brokers at its answer";
const RESTARTED: &str = "a restarted broker decides by an earlier change of access";
const RECREATED: &str = "a deleted role is created again without its ACL";
const LATE: &str = "a change that was allowed before a revocation is refused after it";
pub(super) const PATHS: &[&str] = &[limits::REFUSED, EVERYWHERE, RESTARTED, RECREATED, LATE];

const MEMBERS: [&str; 3] = ["User:a", "User:b", "Group:g"];
/// Each caller's user, and whether it is in the group `g`.
const CALLERS: [(&str, bool); 3] = [("User:a", false), ("User:b", true), ("User:c", true)];

/// A role whose one ACL allows reading the topic of its name, and the console login of the user of that name.
#[derive(Debug, Clone, Default)]
struct Team {
    /// `None` if the role does not exist.
    members: Option<BTreeSet<String>>,
    has_acl: bool,
    is_logged_in: bool,
    /// The metadata index in the answer to the last change.
    index: MetadataIndex,
}

/// The authorizer of one broker process. It lives as long as the process, so that it updates its index and caches.
struct Judge {
    incarnation: Uuid,
    acls: AclFollower,
    /// The groups of each caller's connection.
    groups: [Groups; 3],
}

#[derive(Default)]
pub(super) struct Teams {
    known: BTreeMap<String, Team>,
    /// The number of names that were given up.
    lost: usize,
    judges: BTreeMap<NodeId, Judge>,
}

fn login_of(name: &str) -> LoginKey {
    LoginKey { user: name.to_owned(), expires_ms: i64::MAX / 2, digest: vec![0; 32] }
}

/// Draws a change of the role `name`, and makes it in `team`.
fn draw_role_change(name: &str, team: &mut Team) -> RoleChange {
    let member = pick(&MEMBERS).to_owned();
    let one = BTreeSet::from([member.clone()]);
    match &mut team.members {
        None => {
            (team.members, team.has_acl) = (Some(one.clone()), pick(&[true, true, false]));
            if !team.has_acl && team.index > 0 {
                mark(RECREATED);
            }
            let acl = AclBinding {
                resource_type: ResourceType::Topic,
                resource_name: name.to_owned(),
                pattern_type: PatternType::Literal,
                principal: format!("Role:{name}"),
                host: "*".to_owned(),
                operation: AclOperation::Read,
                permission: AclPermission::Allow,
            };
            RoleChange::Create { members: one, acls: Vec::from_iter(team.has_acl.then_some(acl)) }
        }
        Some(_) if pick(&[true, false, false]) => {
            team.members = None;
            RoleChange::Delete
        }
        Some(members) if members.contains(&member) => {
            members.remove(&member);
            RoleChange::RemoveMembers(one)
        }
        Some(members) => {
            members.insert(member);
            RoleChange::AddMembers(one)
        }
    }
}

/// The brokers that must have applied a change when it is answered: those that were live from `before` to `after`.
fn live_throughout(before: &MetadataImage, after: &MetadataImage) -> Vec<(NodeId, Uuid)> {
    let is_steady = before.brokers.ptr_eq(&after.brokers)
        && [before, after].iter().all(|it| it.rows::<Demotion>().is_empty());
    let live = after.brokers.iter().filter(|(_, it)| is_steady && !it.fenced);
    live.map(|(node, it)| (*node, it.registration.incarnation)).collect()
}

impl Driver<'_> {
    /// Sometimes changes a role or a login. Then checks every broker that has the metadata of an answer.
    pub(super) async fn change_access(&mut self) {
        let Some(teams) = &mut self.teams else { return };
        if pick(&[true, false, false]) {
            let count = teams.known.len() + teams.lost;
            let name = match Vec::from_iter(teams.known.keys())[..] {
                [first, second] => pick(&[first, second]).clone(),
                _ => format!("r{count}"),
            };
            let mut team = teams.known.remove(&name).unwrap_or_default();
            let members = team.members.clone().unwrap_or_default();
            let brokers =
                self.cluster.running_brokers().into_iter().filter_map(|it| self.cluster.broker(it));
            let batch_index = brokers.map(|it| it.image().batch_index).max().unwrap_or(0);
            let answer = if pick(&[true, true, true, false]) {
                let change = draw_role_change(&name, &mut team);
                self.send_access(ChangeRole { name: name.clone(), change, dry_run: false }).await
            } else {
                team.is_logged_in = !team.is_logged_in;
                let (key, login) = (login_of(&name), ConsoleLogin { groups: Vec::new() });
                match (team.is_logged_in, pick(&[true, false])) {
                    (true, _) => self.send_access(ChangeLogin::Begin(key, login)).await,
                    (false, true) => self.send_access(ChangeLogin::End(key)).await,
                    (false, false) => {
                        self.send_access(EndLogins { user: key.user, dry_run: false }).await
                    }
                }
            };
            let principals = Vec::from_iter(&members - &team.members.clone().unwrap_or_default());
            if answer.is_some() && !principals.is_empty() {
                self.use_revoked_right(Authorization { batch_index, principals }).await;
            }
            let Some(teams) = &mut self.teams else { return };
            match answer {
                Some(index) => _ = teams.known.insert(name, Team { index, ..team }),
                None => teams.lost += 1,
            }
        }
        self.judge_decisions();
    }

    /// Sends a change that a broker allowed before a revocation which has been answered since. It must not be committed.
    async fn use_revoked_right(&mut self, authorization: Authorization) {
        let (cluster, text) = (self.cluster, format!("a change by {authorization:?}"));
        note(format!("> {text}"));
        let request = EndLogins { user: "late".to_owned(), dry_run: false }.to_request();
        let call = ControllerCall {
            authorization: Some(authorization),
            ..ControllerCall::new("late", request)
        };
        let ask =
            move |broker: Arc<Broker>| async move { Ok(broker.admin(call, REQUEST_TIMEOUT).await) };
        match retry(async || cluster.at(cluster.any_broker()?, ask.clone()).await).await {
            Ok(Ok(_)) if !self.model.is_rolled_back() => {
                self.report(
                    Anomaly::Lost,
                    None,
                    format!("{text} is accepted after its revocation"),
                );
            }
            Ok(Err(it)) if it.reason.as_deref() == Some(&RefusalReason::OutdatedAccess) => {
                mark(LATE)
            }
            _ => {}
        }
    }

    /// Returns the metadata index of the answer, if one came. Checks that it came after all live brokers had the change.
    async fn send_access(&mut self, request: impl Request) -> Option<MetadataIndex> {
        let (cluster, summary) = (self.cluster, request.summary());
        note(format!("> {summary}"));
        let call = ControllerCall::new("operator", request.to_request());
        let call = ControllerCall { once: Some(random::uuid()), ..call };
        let ask = move |broker: Arc<Broker>| async move {
            let (before, began) = (broker.image(), elapsed());
            let answer = match broker.admin(call, REQUEST_TIMEOUT).await {
                Err(it) if it.code == ErrorCode::RequestTimedOut => return Err(it.code),
                answer => answer,
            };
            // At its timeout, a request is answered without the brokers that are slow.
            let is_in_time = elapsed() < began + REQUEST_TIMEOUT;
            Ok((answer, is_in_time.then(|| (broker.node_id(), before))))
        };
        let (answer, asked) =
            retry(async || cluster.at(cluster.any_broker()?, ask.clone()).await).await.ok()?;
        let Ok(ControllerReply::Numbered { index, .. }) = answer else {
            if !self.model.is_rolled_back() {
                self.report(Anomaly::Blocked, None, format!("{summary}: {answer:?}"));
            }
            return None;
        };
        // The answer waits until the quorum's image shows a broker as fenced. The published image can still lack that.
        let live = asked.and_then(|(node, before)| {
            Some(live_throughout(&before, &cluster.life(node)?.1.quorum().image()))
        });
        for (node, incarnation) in live.into_iter().flatten() {
            mark(EVERYWHERE);
            let broker = cluster.broker(node).filter(|it| it.identity().incarnation == incarnation);
            if broker.is_some_and(|it| it.image().index < index) && !self.model.is_rolled_back() {
                self.report(Anomaly::Lost, None, format!("{summary}: live broker {node} lacks it"));
            }
        }
        Some(index)
    }

    /// Checks the decisions of every running broker that has the metadata of an answer. Returns whether all have it.
    fn judge_decisions(&mut self) -> bool {
        let Some(teams) = self.teams.as_mut().filter(|_| !self.model.is_rolled_back()) else {
            return true;
        };
        let (mut wrong, mut is_complete) = (None, true);
        for node in self.cluster.running_brokers() {
            let Some(((_, life), broker)) = self.cluster.life(node).zip(self.cluster.broker(node))
            else {
                continue;
            };
            let (incarnation, image) = (broker.identity().incarnation, life.quorum().image());
            let has_restarted = teams.judges.get(&node).map(|it| it.incarnation != incarnation);
            if has_restarted != Some(false) {
                let groups = [(); 3].map(|()| Groups::new(["g".to_owned()].into()));
                let acls = AclFollower::new(life.quorum().images());
                teams.judges.insert(node, Judge { incarnation, acls, groups });
            }
            for (name, team) in &teams.known {
                if image.index < team.index {
                    is_complete &= image.broker(node).is_none();
                    continue;
                }
                if has_restarted == Some(true) {
                    mark(RESTARTED);
                }
                let found = teams.judges[&node].find_wrong(&image, name, team);
                wrong = wrong.or(found.map(|it| format!("broker {node} {it}; {name} is {team:?}")));
            }
        }
        wrong.into_iter().for_each(|text| self.report(Anomaly::Lost, None, text));
        is_complete
    }

    /// Waits until every broker of the healed cluster decides by all changes that were answered.
    pub(super) async fn judge_access(&mut self) {
        let deadline = elapsed() + HEALED_WITHIN;
        while !self.has_failed() && !self.judge_decisions() {
            if elapsed() > deadline {
                let text = "a broker never gets an answered change of access".to_owned();
                self.report(Anomaly::Lost, None, text);
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

impl Judge {
    fn find_wrong(&self, image: &MetadataImage, name: &str, team: &Team) -> Option<String> {
        if image.rows::<ConsoleLogin>().get(&login_of(name)).is_some() != team.is_logged_in {
            return Some("is wrong about the console login".to_owned());
        }
        let lists = |member| team.members.as_ref().is_some_and(|it| it.contains(member));
        CALLERS.into_iter().zip(&self.groups).find_map(|((principal, is_in_group), groups)| {
            let groups = is_in_group.then_some(groups);
            let is_allowed = self.acls.read_for(principal, groups, |index, inherited| {
                let (operation, resource_type) = (AclOperation::Read, ResourceType::Topic);
                let access =
                    acl::Access { principal, inherited, address: None, operation, resource_type };
                index.decide(&AclSettings::default(), access, name).is_allowed()
            });
            let is_member = lists(principal) || is_in_group && lists("Group:g");
            let verb = if is_allowed { "allows" } else { "denies" };
            (is_allowed != (team.has_acl && is_member)).then(|| format!("{verb} {principal}"))
        })
    }
}
