//! Runs the nodes of a development cluster until told to stop.
//!
//! Invariant: no node outlives the supervisor. Those it stops it waits for; when it is killed, their lifelines end.

mod job;

use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

pub(super) use self::job::Job;
pub use self::job::{Manifest, ReadManifest};
use super::access::Access;
use super::child::{Child, State, describe};
use super::control::{self, Command, Connection, Reply, Request};
use super::faults::{Chaos, Faults, socket_beside};
use super::gateway::{self, Gateway, NodeState, Port};
use super::guest::Guest;
use super::layout::{Layout, local};
use super::ports;
use super::readiness::{wait_until_ready, wait_until_ready_over_tls};
use super::registry;
use super::secure::{self, Probe};
use crate::cli::error::Failure;
use crate::cli::output::{Output, count, say, table};
use crate::node::StopSignals;
use crate::types::tasks::boxed;
use crate::types::text::shell_quote;
use crate::types::time;

/// Nodes that were told to stop are killed after this.
const STOP_MAX: Duration = Duration::from_secs(15);
/// A second signal within this time ends a command that has survived the first.
const INSISTING: Duration = Duration::from_secs(1);
/// Lines of a node's log that are shown when it cannot start.
const LOG_TAIL: usize = 15;

/// Starts the cluster, and stops it on Ctrl-C, SIGTERM, or when the terminal is closed.
pub(super) async fn run(
    mut layout: Layout,
    advertise: Option<String>,
    job: Job,
    output: Output,
) -> Result<(), Failure> {
    let started = time::now();
    let cannot = |error: io::Error| Failure::refused(format!("cannot start: {error}"));
    // First: as PID 1, this process receives only the signals that it handles.
    let mut signals = Signals::new().map_err(cannot)?;
    let host = if advertise.is_some() { Ipv4Addr::UNSPECIFIED } else { Ipv4Addr::LOCALHOST };
    let web;
    (layout.base_port, web) = match layout.base_port {
        0 => ports::reserve(host).await?,
        port => (port, gateway::listen(host, port).await.map_err(cannot)?),
    };
    if let Some(given) = advertise {
        if layout.is_secure {
            return Err(Failure::usage("--advertise does not apply to a secure cluster"));
        }
        let own = Vec::from_iter(layout.ids().map(|id| layout.outside(id)));
        layout.advertised = ports::advertised(&given, &own)?;
    }
    let schemas = registry::listen(&mut layout, host).await?;
    let registry = schemas.as_ref().map(|it| it.local_addr()).transpose().map_err(cannot)?;
    layout.prepare()?;
    let program = std::env::current_exe().map_err(cannot)?;
    let tls = layout.secrets().map(|it| it.anonymous_connector()).transpose().map_err(cannot)?;
    let console = format!("http://{}/", local(web.local_addr().map_err(cannot)?.port()));
    let (listener, socket) = control::listen(&layout.data, layout.base_port).await?;
    let (news, events) = mpsc::channel(64);
    let children = layout.ids().map(Child::new).collect();
    let states = watch::Sender::default();
    let faults = Faults::start(socket_beside(&socket), Access::to(&layout)).map_err(cannot)?;
    let hosts = layout.advertised.iter().map(|it| it.host.clone()).collect();
    let gateway = Gateway::new(states.subscribe(), tls, news.clone(), faults.clone(), hosts);
    if let Some(listener) = schemas {
        tokio::spawn(boxed(gateway.clone().serve(listener, Port::Registry)));
    }
    tokio::spawn(boxed(gateway.serve(web, Port::Admin)));
    let mut supervisor = Supervisor {
        layout,
        program,
        children,
        news,
        waiting: Vec::new(),
        output,
        console,
        registry: registry.map(|it| format!("http://{}", local(it.port()))),
        states,
        faults,
        job,
        chaos: None,
        guest: None,
        stopper: None,
    };
    let ended = supervisor.supervise(started, listener, events, &mut signals).await;
    supervisor.guest = None;
    supervisor.chaos.iter().for_each(Chaos::report);
    supervisor.stop_all(&mut signals).await;
    let _ = fs::remove_file(socket);
    supervisor.faults.remove_files();
    supervisor.layout.clean_up();
    let (status, stopper) = (supervisor.status(), supervisor.stopper.take());
    // Releases the directory, for a start that follows at once.
    drop(supervisor);
    if let Some(mut stopper) = stopper {
        let _ = stopper.send(&Reply { refused: None, status }).await;
    }
    ended
}

struct Supervisor {
    layout: Layout,
    program: PathBuf,
    children: Vec<Child>,
    /// Given to the tasks that bring events.
    news: mpsc::Sender<Event>,
    waiting: Vec<Waiting>,
    output: Output,
    /// The gateway's URL.
    console: String,
    /// The gateway's URL for the schema registry, if that is on.
    registry: Option<String>,
    /// Tells the gateway which nodes it can ask.
    states: watch::Sender<Vec<NodeState>>,
    faults: Arc<Faults>,
    job: Job,
    chaos: Option<Chaos>,
    guest: Option<Guest>,
    /// A `kontiki dev down` that waits for the end.
    stopper: Option<Connection>,
}

pub(super) enum Event {
    Ready { id: u16, generation: u32 },
    Down(Connection),
    Asked { request: Request, reply: oneshot::Sender<Reply> },
}

/// Somebody who waits until a node is ready, paused, or has ended.
struct Waiting {
    id: u16,
    until: Until,
    reply: oneshot::Sender<Reply>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    Ready,
    Paused,
    Ended,
}

struct Signals {
    stop: StopSignals,
    child: Signal,
}

impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self { stop: StopSignals::new()?, child: signal(SignalKind::child())? })
    }
}

impl Supervisor {
    async fn supervise(
        &mut self,
        started: Instant,
        listener: UnixListener,
        mut events: mpsc::Receiver<Event>,
        signals: &mut Signals,
    ) -> Result<(), Failure> {
        for index in 0..self.children.len() {
            self.start(index)
                .map_err(|error| Failure::refused(format!("cannot start a node: {error}")))?;
        }
        let mut all_were_ready = false;
        let mut signalled_at = None;
        loop {
            self.publish_states();
            self.answer_paused();
            tokio::select! {
                signal = signals.stop.recv() => match &self.guest {
                    Some(guest) if signalled_at.replace(time::now()).is_none_or(|at| time::now() > at + INSISTING) => {
                        guest.forward(signal);
                    }
                    _ => return self.job.stopped_by(signal),
                },
                _ = signals.child.recv() => {
                    self.on_child_ended(all_were_ready)?;
                    if let Some(outcome) = self.guest.as_mut().and_then(Guest::ended) {
                        return outcome;
                    }
                }
                Ok((stream, _)) = listener.accept() => {
                    tokio::spawn(boxed(serve(Connection::new(stream), self.news.clone())));
                }
                Some(event) = events.recv() => match event {
                    Event::Ready { id, generation } => self.on_ready(id, generation),
                    Event::Asked { request, reply } => self.on_asked(request, reply),
                    Event::Down(stopper) => {
                        self.stopper = Some(stopper);
                        return self.job.stopped_by("`kontiki dev down`");
                    }
                },
            }
            let is_ready = |it: &Child| matches!(it.state, State::Running | State::Decommissioned);
            if !all_were_ready && self.children.iter().all(is_ready) {
                all_were_ready = true;
                tokio::select! {
                    biased; // A command that has started gets the signal itself.
                    begun = Box::pin(self.begin_job(started)) => begun?,
                    signal = signals.stop.recv() => return self.job.stopped_by(signal),
                }
            }
        }
    }

    fn publish_states(&self) {
        let state = |child: &Child| NodeState {
            id: child.id,
            admin_port: self.layout.admin(child.id),
            registry_port: child.registry.as_ref().map(|it| it.port),
            state: child.state,
        };
        self.states.send_replace(self.children.iter().map(state).collect());
    }

    fn start(&mut self, index: usize) -> io::Result<()> {
        let child = &mut self.children[index];
        let mut probe = None;
        if let Some(secrets) = self.layout.secrets() {
            secrets.ensure_node(child.id, time::wall_ms())?;
            probe = Some(Probe::new(&secrets, child.id)?);
        }
        child.start(&self.program, &self.layout, &self.faults.socket)?;
        let (id, generation, news) = (child.id, child.generation, self.news.clone());
        let admin_port = self.layout.admin(id);
        tokio::spawn(boxed(async move {
            match probe {
                Some(probe) => wait_until_ready_over_tls(admin_port, probe).await,
                None => wait_until_ready(admin_port).await,
            }
            let _ = news.send(Event::Ready { id, generation }).await;
        }));
        Ok(())
    }

    fn on_ready(&mut self, id: u16, generation: u32) {
        let child = self.children.iter_mut().find(|child| child.id == id);
        let Some(child) = child.filter(|child| child.generation == generation) else { return };
        if child.state == State::Starting {
            child.state = State::Running;
        }
        self.answer_waiting(id, Until::Ready, None);
    }

    fn on_child_ended(&mut self, all_were_ready: bool) -> Result<(), Failure> {
        for index in 0..self.children.len() {
            if !self.children[index].reap() {
                continue;
            }
            let (id, state) = (self.children[index].id, self.children[index].state);
            let mut refused = None;
            if let State::Died(status) = state {
                let log = self.layout.log_file(id);
                let tail = log_tail(&fs::read_to_string(&log).unwrap_or_default());
                let how = describe(status);
                let is_decommissioned = match status.success() {
                    true => tail.contains("this node is decommissioned"),
                    false => tail.lines().last().is_some_and(|it| it.contains("decommissioned")),
                };
                if is_decommissioned {
                    self.children[index].state = State::Decommissioned;
                } else if !all_were_ready {
                    return Err(Failure::refused(format!(
                        "node {id} could not start ({how}). The end of {}:\n{tail}",
                        log.display()
                    )));
                }
                let flag = self.layout.data_flag();
                say(match is_decommissioned {
                    true => format!("node {id} is decommissioned and has stopped"),
                    false => format!(
                        "node {id} died ({how}); `kontiki dev start {id}{flag}` starts it again"
                    ),
                });
                refused = Some(format!("node {id} died ({how}):\n{tail}"));
            }
            self.answer_waiting(id, Until::Ended, None);
            self.answer_waiting(id, Until::Ready, refused.or(Some(format!("node {id} ended"))));
        }
        Ok(())
    }

    /// Answers the `pause` commands whose node has stopped. A stop raises SIGCHLD, which wakes the supervisor.
    fn answer_paused(&mut self) {
        let is_waited_for = |id| self.waiting.iter().any(|it| it.id == id && it.until == Until::Paused);
        let paused = self.children.iter().filter(|it| is_waited_for(it.id) && !it.is_pausing());
        for id in Vec::from_iter(paused.map(|it| it.id)) {
            self.answer_waiting(id, Until::Paused, None);
        }
    }

    fn answer_waiting(&mut self, id: u16, until: Until, refused: Option<String>) {
        let status = self.status();
        let answered =
            self.waiting.extract_if(.., |waiting| waiting.id == id && waiting.until == until);
        for waiting in answered {
            // Who asked may have gone.
            let _ = waiting.reply.send(Reply { refused: refused.clone(), status: status.clone() });
        }
    }

    fn on_asked(&mut self, request: Request, reply: oneshot::Sender<Reply>) {
        match self.obey(request) {
            Ok(Some((id, until))) => self.waiting.push(Waiting { id, until, reply }),
            outcome => {
                let _ = reply.send(Reply { refused: outcome.err(), status: self.status() });
            }
        }
    }

    /// Does what was asked, or says why not. What is to be waited for is returned.
    fn obey(&mut self, request: Request) -> Result<Option<(u16, Until)>, String> {
        let Some(asked) = request.id else { return Ok(None) };
        let position = self.children.iter().position(|child| i32::from(child.id) == asked);
        let index = position.ok_or_else(|| {
            format!("there is no node {asked}; the ids are 1 to {}", self.layout.nodes)
        })?;
        let child = &mut self.children[index];
        let (id, state) = (child.id, child.state);
        let can = match request.command {
            Command::Status | Command::Down => true,
            Command::Start => !child.is_alive(),
            Command::Resume => state == State::Paused,
            Command::Pause => matches!(state, State::Starting | State::Running),
            Command::Kill | Command::Stop | Command::Clock => child.is_alive(),
            Command::DelaySyncs { .. } => child.is_alive(),
        };
        if !can {
            return Err(match state {
                State::Died(status) => format!("node {id} died ({})", describe(status)),
                _ => format!("node {id} is {}", state.name()),
            });
        }
        match request.command {
            Command::Status | Command::Down => return Ok(None),
            Command::Pause => child.pause(),
            Command::Resume => child.resume(),
            Command::Kill => child.kill(),
            Command::Stop => child.stop(),
            Command::DelaySyncs { delay_ms } => child
                .delay_syncs(delay_ms)
                .map_err(|error| format!("cannot reach node {id}: {error}"))?,
            Command::Clock => child
                .shift_clock(request.shift_s)
                .map_err(|error| format!("cannot reach node {id}: {error}"))?,
            Command::Start => {
                self.start(index).map_err(|error| format!("cannot start node {id}: {error}"))?;
            }
        }
        say(format_args!("node {id}: {}", self.children[index].state.name()));
        Ok(match request.command {
            Command::Start => self.may_form_quorum().then_some((id, Until::Ready)),
            Command::Pause => Some((id, Until::Paused)),
            Command::Kill | Command::Stop => Some((id, Until::Ended)),
            _ => None,
        })
    }

    /// Otherwise no node becomes ready until another is started.
    fn may_form_quorum(&self) -> bool {
        let voters = self.children.iter().filter(|it| it.state != State::Decommissioned);
        let up = voters.clone().filter(|it| matches!(it.state, State::Starting | State::Running));
        2 * up.count() > voters.count()
    }

    fn status(&self) -> Value {
        let node = |child: &Child| {
            let mut node = self.node(child);
            node["state"] = child.state.name().into();
            if let State::Died(status) = child.state {
                node["died_of"] = describe(status).into();
            }
            node
        };
        self.view(&self.children.iter().map(node).collect::<Vec<_>>())
    }

    fn view(&self, nodes: &[Value]) -> Value {
        let mut view = json!({ "data": self.layout.data.display().to_string(), "nodes": nodes });
        view["bootstrap"] = self.layout.bootstrap().into();
        view["console"] = self.console.as_str().into();
        view["schema_registry"] = self.registry.as_deref().into();
        if let Some(secrets) = self.layout.secrets() {
            view["secure"] = secrets.view();
        }
        view
    }

    fn node(&self, child: &Child) -> Value {
        json!({
            "id": child.id,
            "pid": child.pid(),
            "kafka": local(self.layout.client(child.id)),
            "peer": local(self.layout.peer(child.id)),
            "admin": local(self.layout.admin(child.id)),
        })
    }

    /// Says that all nodes are ready, and what to do with them.
    fn announce(&self, took: Duration) -> Result<(), Failure> {
        let nodes: Vec<Value> = self.children.iter().map(|child| self.node(child)).collect();
        self.output.print(&self.view(&nodes), || self.banner(took))
    }

    fn banner(&self, took: Duration) -> String {
        let scheme = if self.layout.is_secure { "https" } else { "http" };
        let rows = self.children.iter().map(|child| {
            let (id, pid) = (child.id, child.pid().map_or_else(String::new, |pid| pid.to_string()));
            let admin = format!("{scheme}://{}", local(self.layout.admin(id)));
            let (client, peer) = (local(self.layout.client(id)), local(self.layout.peer(id)));
            [id.to_string(), pid, client, peer, admin]
        });
        let nodes = table(["node", "pid", "clients", "peers", "admin"], rows);
        let clients = self.layout.bootstrap();
        let mut bootstrap = format!("export KONTIKI_BOOTSTRAP={clients}\n       ");
        let mut logins = String::new();
        if let Some(secrets) = self.layout.secrets() {
            let [java, librdkafka, curl, password] =
                [secure::JAVA, secure::LIBRDKAFKA, secure::CURL, secure::PASSWORD]
                    .map(|name| shell_quote(&secrets.path(name).to_string_lossy()));
            bootstrap += &format!("export KONTIKI_COMMAND_CONFIG={java}\n       ");
            logins = format!(
                "java   kafka-topics.sh --bootstrap-server {} --command-config {java} --list\n\
                 kcat   kcat -F {librdkafka} -L\n\
                 http   curl -K {curl} https://{}/v1/topics\n\
                 user   {}, with the password in {password}\n",
                local(self.layout.client(1)),
                local(self.layout.admin(1)),
                secure::USER,
            );
        }
        let flag = self.layout.data_flag();
        let stop = match self.job.is_detached {
            true => format!("`kontiki dev down{flag}`"),
            false => "Ctrl-C".to_owned(),
        };
        if !self.layout.advertised.is_empty() {
            let addresses = Vec::from_iter(self.layout.advertised.iter().map(ToString::to_string));
            logins += &format!("open   to any client, without a login, at {}\n", addresses.join(","));
        }
        let registry = self.registry.as_ref().map(|url| format!("schema {url}  (the schema registry)\n")).unwrap_or_default();
        let until = if self.layout.is_ephemeral { " (removed at the end)" } else { "" };
        format!(
            "{} ready in {:.1} s. {stop} stops them.\n\n{nodes}\n\n\
             web    {}  (the console; kill a node there and watch the failover)\n\
             {registry}data   {}{until}\n\
             try    {bootstrap}kontiki topic create greetings\n       \
             echo hello | kontiki produce greetings\n       \
             kontiki consume greetings --until-end\n\
             break  kontiki dev kill 1{flag}; kontiki cluster status; kontiki dev start 1{flag}\n\
             {logins}logs   {}\n",
            count(self.children.len(), "node"),
            took.as_secs_f64(),
            self.console,
            self.layout.data.display(),
            self.layout.data.join("node-*.log").display(),
        )
    }

    /// Stops all nodes at once, and waits for them; kills what is left after a while, or when told a second time.
    async fn stop_all(&mut self, signals: &mut Signals) {
        for child in self.children.iter_mut().filter(|child| child.is_alive()) {
            if self.layout.is_ephemeral && !self.job.command.is_empty() { child.kill() } else { child.stop() }
        }
        let mut is_late = false;
        let patience = sleep(STOP_MAX);
        tokio::pin!(patience);
        loop {
            for child in &mut self.children {
                child.reap();
            }
            if !self.children.iter().any(Child::is_alive) {
                return;
            }
            tokio::select! {
                _ = signals.child.recv() => continue,
                () = &mut patience, if !is_late => {}
                _ = signals.stop.recv() => {}
            }
            is_late = true;
            for child in self.children.iter_mut().filter(|child| child.is_alive()) {
                say(format_args!("node {} did not stop in time and was killed", child.id));
                child.kill();
            }
        }
    }
}

/// One other command.
async fn serve(mut connection: Connection, news: mpsc::Sender<Event>) {
    const REQUEST_MAX: Duration = Duration::from_secs(10);
    while let Ok(Ok(request)) = timeout(REQUEST_MAX, connection.receive::<Request>()).await {
        if request.command == Command::Down {
            return drop(news.send(Event::Down(connection)).await);
        }
        let (reply, answer) = oneshot::channel();
        if news.send(Event::Asked { request, reply }).await.is_err() {
            return;
        }
        let Ok(answer) = answer.await else { return };
        if connection.send(&answer).await.is_err() {
            return;
        }
    }
}

fn log_tail(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(LOG_TAIL)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_of_a_log_is_its_last_lines() {
        let log: String = (0..100).map(|number| format!("{number}\n")).collect();
        let tail = log_tail(&log);
        assert!(tail.starts_with("85\n") && tail.ends_with("\n99"));
        assert_eq!(log_tail("one\n"), "one");
        assert_eq!(log_tail(""), "");
    }
}
