//! Reads `listeners` and `advertised.listeners`, and classifies each listener as a client, inter-broker
//! or controller listener.

use super::NamedListener;
use super::address::{self, is_loopback, is_wildcard};
use crate::config::keys::*;
use crate::config::{Listener, Reader};
use crate::metadata::config::list_items;
use crate::types::HostPort;
use crate::types::listener::{ListenerName, SecurityProtocol};
use crate::types::roles::Roles;

type Entries = Vec<(ListenerName, HostPort)>;

pub(super) struct Named {
    pub(super) clients: Vec<NamedListener>,
    /// The controller listeners, in the order of `controller.listener.names`.
    pub(super) controllers: Vec<NamedListener>,
    pub(super) inter_broker: (ListenerName, SecurityProtocol),
    pub(super) controller: Option<(ListenerName, SecurityProtocol)>,
}

fn find<'a>(entries: &'a Entries, name: &ListenerName) -> Option<&'a HostPort> {
    entries.iter().find(|(other, _)| other == name).map(|(_, address)| address)
}

impl Reader<'_> {
    pub(super) fn named_listeners(&mut self, roles: Roles, own_voter: Option<&HostPort>) -> Named {
        let problems_before = self.problems.len();
        let controller_names: Vec<_> =
            list_items(self.text(CONTROLLER_LISTENERS)).map(ListenerName::new).collect();
        let mut advertised = self.entries(ADVERTISED_LISTENERS, self.text(ADVERTISED_LISTENERS));
        let bound = self.bound_entries(roles, &mut advertised);
        let is_well_formed = self.problems.len() == problems_before;
        let mut protocols = self.protocols(&controller_names, bound.iter().map(|(name, _)| name));

        let (mut clients, mut controllers) = (Vec::new(), Vec::new());
        for (name, bind) in &bound {
            let is_controller = controller_names.contains(name);
            // Other nodes dial the address in the list of voters, whatever this node advertises.
            let as_voter = own_voter
                .filter(|it| controller_names.first() == Some(name) && !is_wildcard(&it.host));
            let mut derived = bind.clone();
            if is_wildcard(&bind.host) && (is_controller || !advertised.is_empty()) {
                derived.host.clear();
            }
            let address = as_voter.or(find(&advertised, name)).cloned().unwrap_or(derived);
            let advertised = self.reachable(ADVERTISED_LISTENERS, address);
            let mut bind = bind.clone();
            // Java prefers IPv4, where the system's resolver may put ::1 first.
            if bind.host == "localhost" && self.is_kafka_style() {
                "127.0.0.1".clone_into(&mut bind.host);
            }
            let list = if is_controller { &mut controllers } else { &mut clients };
            list.push(NamedListener {
                key: LISTENERS,
                name: name.clone(),
                protocol: self.protocol(&mut protocols, name),
                addresses: Listener { bind, advertised },
            });
        }
        // Releases without named listeners send their clients to the first.
        clients.sort_by_key(|it| it.name != ListenerName::default());
        controllers.sort_by_key(|it| controller_names.iter().position(|name| *name == it.name));

        let inter_broker = self.inter_broker_name(&clients);
        let mut with_protocol =
            |name: &ListenerName| (name.clone(), self.protocol(&mut protocols, name));
        let named = Named {
            clients,
            controllers,
            inter_broker: with_protocol(&inter_broker),
            controller: controller_names.first().map(with_protocol),
        };
        if is_well_formed {
            self.check_roles(roles, &named, &controller_names);
        }
        if is_well_formed && roles != Roles::Controller {
            advertised.retain(|(name, _)| !controller_names.contains(name));
            self.check_advertised(&named, &advertised);
        }
        named
    }

    fn entries(&mut self, key: &str, text: &str) -> Entries {
        let mut entries = Entries::new();
        for item in list_items(text) {
            match address::parse_named(item) {
                Ok((name, _)) if find(&entries, &name).is_some() => self.problems.push(format!(
                    "{key}={text}: two listeners are named {name}; write each as NAME://HOST:PORT with its own name"
                )),
                Ok(entry) => entries.push(entry),
                Err(reason) => self.problems.push(format!("{key}={text}: {reason}")),
            }
        }
        entries
    }

    /// The entries of `listeners`, or its default. Also applies the host and port settings of Kafka
    /// before 3.0, which may fill `advertised`.
    fn bound_entries(&mut self, roles: Roles, advertised: &mut Entries) -> Entries {
        let (host, port) = (self.given("host.name"), self.given("port").unwrap_or("9092"));
        let told = (self.given("advertised.host.name"), self.given("advertised.port"));
        if advertised.is_empty() && told != (None, None) {
            let text = format!("{}:{}", told.0.or(host).unwrap_or(""), told.1.unwrap_or(port));
            *advertised = self.entries("advertised.host.name:advertised.port", &text);
        }
        if self.set.contains_key(LISTENERS) {
            return self.entries(LISTENERS, self.text(LISTENERS));
        }
        if roles == Roles::Controller {
            return Entries::new();
        }
        // Kafka's default is every interface. It applies where the configuration expects remote clients.
        let expects_remote = self.is_kafka_style()
            && (self.given(ALLOW_UNAUTHENTICATED) == Some("true")
                || advertised.iter().any(|(_, address)| !is_loopback(&address.host)));
        let host = host.unwrap_or(if expects_remote { "" } else { "127.0.0.1" });
        self.entries("host.name:port", &format!("{host}:{port}"))
    }

    fn inter_broker_name(&mut self, clients: &[NamedListener]) -> ListenerName {
        match (self.given(INTER_BROKER_LISTENER), self.given(INTER_BROKER_PROTOCOL)) {
            (Some(name), protocol) => {
                if protocol.is_some() {
                    self.problems.push(format!(
                        "set only one of {INTER_BROKER_LISTENER} and {INTER_BROKER_PROTOCOL}"
                    ));
                }
                ListenerName::new(name)
            }
            (None, Some(_)) => {
                let protocol = self.parsed(INTER_BROKER_PROTOCOL, SecurityProtocol::Plaintext);
                ListenerName::new(protocol.name())
            }
            // A guess among several could open an external listener to peer traffic.
            (None, None) if clients.len() > 1 && self.given(ROLES).is_some() => {
                ListenerName::default()
            }
            (None, None) => clients.first().map(|it| it.name.clone()).unwrap_or_default(),
        }
    }

    fn check_roles(&mut self, roles: Roles, named: &Named, controller_names: &[ListenerName]) {
        match (roles, named.clients.first(), named.controllers.first()) {
            (Roles::Controller, Some(NamedListener { name, .. }), _) => {
                self.problems.push(format!(
                    "{LISTENERS} has {name}, which is not in {CONTROLLER_LISTENERS}; \
                 a node with {ROLES}=controller serves no clients"
                ))
            }
            (Roles::Broker, _, Some(NamedListener { name, .. })) => self.problems.push(format!(
                "{LISTENERS} has {name}, which is in {CONTROLLER_LISTENERS}; \
                 a node with {ROLES}=broker has no controller listener"
            )),
            (Roles::Broker | Roles::Combined, None, _) => self.problems.push(format!(
                "{LISTENERS} has no listener for clients; add one, or set {ROLES}=controller"
            )),
            _ => {}
        }
        if roles == Roles::Broker || self.given(PEER_LISTENER).is_some() {
            return;
        }
        for name in controller_names {
            if named.controllers.iter().all(|listener| listener.name != *name) {
                self.problems.push(format!(
                    "{CONTROLLER_LISTENERS} names {name}, but {LISTENERS} has no such listener"
                ));
            }
        }
    }

    fn check_advertised(&mut self, named: &Named, advertised: &Entries) {
        let names: Vec<_> = named.clients.iter().map(|listener| listener.name.as_str()).collect();
        let is_known = |name: &ListenerName| names.contains(&name.as_str());
        let (inter_broker, known) = (&named.inter_broker.0, names.join(", "));
        if let Some((name, _)) = advertised.iter().find(|(name, _)| !is_known(name)) {
            self.problems.push(format!(
                "{ADVERTISED_LISTENERS} names {name}, but {LISTENERS} has no such listener (it has: {known})"
            ));
        } else if !names.is_empty() && !is_known(inter_broker) {
            self.problems.push(format!(
                "the inter-broker listener {inter_broker} is not a client listener in {LISTENERS}; \
                 set {INTER_BROKER_LISTENER} to one of: {known}"
            ));
        } else if !advertised.is_empty() && find(advertised, inter_broker).is_none() {
            self.problems.push(format!(
                "{ADVERTISED_LISTENERS} lacks the inter-broker listener {inter_broker}; \
                 add it, or set {INTER_BROKER_LISTENER}"
            ));
        }
    }
}
