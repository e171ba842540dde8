//! The `kontiki dev` supervisor's table of faults. While a fault is active, nodes ask the supervisor about each
//! request.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kontiki_server::server::faults::{Effect, Sighting, flag_file};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::time::{sleep, timeout};

use super::rule::{Fault, Rule, names};
use crate::cli::error::Failure;
use crate::dev::access::Access;
use crate::dev::control::Connection;
use crate::protocol::ErrorCode;
use crate::types::random::{self, Seeded};
use crate::types::tasks::boxed;
use crate::types::time;

const FAULTS_MAX: usize = 100;
const LEADER_CHANGE_MAX: Duration = Duration::from_secs(3);

/// A command to the fault table. The response to each is the resulting list of faults.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::dev) enum Order {
    Add(Box<Fault>),
    List,
    Clear(Option<u64>),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Message {
    Node(Sighting),
    Command(Order),
}

struct Entry {
    id: u64,
    rule: Rule,
    hits: u64,
    draws: Seeded,
    /// How long the fault stays inactive after it has affected a request. Nonzero only for the faults of `--chaos`,
    /// which also remain when all faults are cleared.
    rest: Duration,
    awake_at: Instant,
}

impl Entry {
    fn is_active(&self) -> bool {
        self.rule.fault.times.is_none_or(|it| self.hits < it.get())
    }
}

#[derive(Default)]
struct State {
    entries: Vec<Entry>,
    last_id: u64,
}

pub(in crate::dev) struct Faults {
    state: Mutex<State>,
    flag: File,
    pub(in crate::dev) socket: PathBuf,
    access: Access,
}

/// Returns the path of the fault table's socket, next to the supervisor's control socket.
pub(in crate::dev) fn socket_beside(control: &Path) -> PathBuf {
    control.with_extension("faults")
}

impl Faults {
    /// Creates an empty fault table and serves it on `socket` until the runtime shuts down.
    pub(in crate::dev) fn start(socket: PathBuf, access: Access) -> io::Result<Arc<Self>> {
        _ = fs::remove_file(&socket);
        let (listener, flag) = (UnixListener::bind(&socket)?, File::create(flag_file(&socket))?);
        let faults = Arc::new(Self { state: Mutex::default(), flag, socket, access });
        let served = faults.clone();
        tokio::spawn(boxed(async move {
            loop {
                match listener.accept().await {
                    Ok((stream, _)) => {
                        _ = tokio::spawn(boxed(served.clone().serve(Connection::new(stream))))
                    }
                    Err(_) => sleep(Duration::from_millis(100)).await,
                }
            }
        }));
        Ok(faults)
    }

    pub(in crate::dev) fn remove_files(&self) {
        _ = fs::remove_file(&self.socket);
        _ = fs::remove_file(flag_file(&self.socket));
    }

    async fn serve(self: Arc<Self>, mut connection: Connection) -> io::Result<()> {
        match connection.receive().await? {
            Message::Node(request) => connection.send(&self.judge(&request).await).await,
            Message::Command(order) => connection.send(&self.obey(order)).await,
        }
    }

    /// Changes the fault table and updates the flag file, so that the nodes see the change before this returns.
    fn edit<T>(&self, change: impl FnOnce(&mut State) -> T) -> Result<T, String> {
        let (mut state, is_active) =
            (self.state.lock(), |it: &State| it.entries.iter().any(Entry::is_active));
        let (was_active, result) = (is_active(&state), change(&mut state));
        if was_active != is_active(&state) {
            self.flag
                .set_len(u64::from(!was_active))
                .map_err(|error| format!("cannot tell the nodes: {error}"))?;
        }
        Ok(result)
    }

    pub(super) fn add(&self, fault: Fault, seed: u64, rest: Duration) -> Result<(), String> {
        let rule = Rule::new(fault)?;
        if rule.effect.is_none() && self.access.nodes == 1 {
            return Err("a leader change needs more than one node".to_owned());
        }
        self.edit(|state| {
            if state.entries.len() == FAULTS_MAX {
                let ended = state.entries.iter().position(|it| !it.is_active());
                state
                    .entries
                    .remove(ended.ok_or(format!("{FAULTS_MAX} faults are active; clear some"))?);
            }
            state.last_id += 1;
            state.entries.push(Entry {
                id: state.last_id,
                rule,
                hits: 0,
                draws: Seeded(seed),
                rest,
                awake_at: time::now(),
            });
            Ok(())
        })?
    }

    pub(in crate::dev) fn obey(&self, order: Order) -> Result<Value, String> {
        match order {
            Order::List => {}
            Order::Add(fault) => self.add(*fault, random::seed(), Duration::ZERO)?,
            Order::Clear(None) => self.edit(|it| it.entries.retain(|it| !it.rest.is_zero()))?,
            Order::Clear(Some(id)) => {
                _ = self
                    .edit(|it| it.entries.extract_if(.., |it| it.id == id).next())?
                    .ok_or(format!("there is no fault {id}"))?
            }
        }
        Ok(self.list())
    }

    pub(super) fn list(&self) -> Value {
        let view = |it: &Entry| {
            let mut view = json!(it.rule.fault);
            (view["id"], view["hits"], view["active"]) =
                (it.id.into(), it.hits.into(), it.is_active().into());
            view["apis"] = names(&it.rule.apis).into();
            view
        };
        json!({ "faults": Vec::from_iter(self.state.lock().entries.iter().map(view)) })
    }

    /// Returns the effect of the first fault that applies to the request. Faults with neither `--times` nor
    /// `--probability` are tried last, because they would always take precedence over the others.
    async fn judge(&self, request: &Sighting) -> Option<Effect> {
        const SCALE: usize = 1 << 24;
        let hit = |it: &mut Entry| {
            if !it.is_active() || time::now() < it.awake_at || !it.rule.selects(request) {
                return None;
            }
            // The client then sends a full fetch.
            if request.is_partial && it.rule.needs_topics() {
                return Some((
                    it.id,
                    Some(Effect::Error(ErrorCode::FetchSessionIdNotFound.code())),
                    None,
                ));
            }
            if it
                .rule
                .fault
                .probability
                .is_some_and(|share| it.draws.below(SCALE) as f64 >= share * SCALE as f64)
            {
                return None;
            }
            (it.hits, it.awake_at) = (it.hits + 1, time::now() + it.rest);
            Some((it.id, it.rule.effect, it.rule.fault.topic.clone()))
        };
        let (id, effect, topic) = self
            .edit(|it| {
                let mut entries = Vec::from_iter(&mut it.entries);
                entries.sort_by_key(|it| {
                    (it.rule.fault.times.is_none(), it.rule.fault.probability.is_none())
                });
                entries.into_iter().find_map(hit)
            })
            .ok()??;
        if effect.is_none() {
            let topic = topic.or_else(|| request.topics.first().cloned()).unwrap_or_default();
            if !matches!(
                timeout(LEADER_CHANGE_MAX, Box::pin(self.change_leaders(&topic))).await,
                Ok(Ok(1..))
            ) {
                self.edit(|it| {
                    it.entries.iter_mut().filter(|it| it.id == id).for_each(|it| it.hits -= 1)
                })
                .ok()?;
            }
        }
        effect
    }

    /// Makes another in-sync replica the preferred leader of each partition and elects it. Returns the number of
    /// leaders that changed.
    async fn change_leaders(&self, topic: &str) -> Result<usize, Failure> {
        let admin = self.access.client().await?.admin();
        let moves = Vec::from_iter(
            admin.describe_topic(topic).await?.partitions.into_iter().filter_map(|mut it| {
                let next =
                    it.replicas.iter().position(|id| *id != it.leader && it.isr.contains(id))?;
                it.replicas.rotate_left(next);
                (it.adding.is_empty() && it.removing.is_empty())
                    .then_some((it.partition, Some(it.replicas)))
            }),
        );
        if moves.is_empty() {
            return Ok(0);
        }
        admin.reassign(topic, moves).await?;
        Ok(admin.elect_preferred(Some(topic)).await?.0)
    }
}
