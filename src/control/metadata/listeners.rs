//! The advertised address of each named listener of a broker.
//!
//! A broker lists them in the feature map of its registration, as keys of the form `listener:NAME://host:port`.
//! `protocol:NAME=PROTOCOL` and `inter-broker:NAME` tell other nodes how to dial the broker.

use super::RegisterBrokerRecord;
use crate::types::HostPort;
use crate::types::listener::{ListenerName, SecurityProtocol};

const PREFIX: &str = "listener:";
const PROTOCOL: &str = "protocol:";
const INTER_BROKER: &str = "inter-broker:";

impl RegisterBrokerRecord {
    pub fn advertise(&mut self, listener: &ListenerName, address: &HostPort) {
        self.features.insert(format!("{PREFIX}{listener}://{address}"), (0, 0));
    }

    pub fn advertise_protocol(&mut self, listener: &ListenerName, protocol: SecurityProtocol) {
        self.features.insert(format!("{PROTOCOL}{listener}={}", protocol.name()), (0, 0));
    }

    pub fn advertise_inter_broker(&mut self, listener: &ListenerName) {
        self.features.insert(format!("{INTER_BROKER}{listener}"), (0, 0));
    }

    /// The security protocol of `listener`. `None` if the broker's registration does not state it.
    pub fn protocol(&self, listener: &ListenerName) -> Option<SecurityProtocol> {
        let prefix = format!("{PROTOCOL}{listener}=");
        self.features.keys().find_map(|key| key.strip_prefix(&prefix))?.parse().ok()
    }

    /// The broker's inter-broker listener and its security protocol. `None` if the registration does not state them. A
    /// release without named listeners always uses plaintext.
    pub fn inter_broker(&self) -> Option<(ListenerName, SecurityProtocol)> {
        if self.named_listeners().next().is_none() {
            return Some((ListenerName::default(), SecurityProtocol::Plaintext));
        }
        let name = self.features.keys().find_map(|key| key.strip_prefix(INTER_BROKER))?;
        let name = ListenerName::new(name);
        self.protocol(&name).map(|protocol| (name, protocol))
    }

    /// Where clients of `listener` reach this broker. `None` if it has no such listener.
    ///
    /// A release without named listeners has one client address, which stands for every name.
    pub fn endpoint(&self, listener: &ListenerName) -> Option<HostPort> {
        if self.named_listeners().next().is_none() {
            return Some(self.endpoints.client.clone());
        }
        self.named_listeners().find(|(name, _)| *name == listener.as_str())?.1.parse().ok()
    }

    /// All client listeners of this broker.
    pub fn listeners(&self) -> Vec<(ListenerName, HostPort)> {
        if self.named_listeners().next().is_none() {
            return vec![(ListenerName::default(), self.endpoints.client.clone())];
        }
        self.named_listeners()
            .filter_map(|(name, address)| Some((ListenerName::new(name), address.parse().ok()?)))
            .collect()
    }

    fn named_listeners(&self) -> impl Iterator<Item = (&str, &str)> {
        self.features.keys().filter_map(|key| key.strip_prefix(PREFIX)?.split_once("://"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::registration;

    #[test]
    fn endpoints_are_found_by_name_and_the_stored_form_is_fixed() {
        let (outside, address) = (ListenerName::new("out-1"), "[::1]:9094".parse().unwrap());
        let mut broker = registration(1, 1);
        assert_eq!(broker.endpoint(&outside), Some(broker.endpoints.client.clone()));

        broker.advertise(&outside, &address);
        assert_eq!(broker.features["listener:OUT-1://[::1]:9094"], (0, 0));
        assert_eq!(broker.endpoint(&outside), Some(address.clone()));
        assert_eq!(broker.endpoint(&ListenerName::new("out")), None);
        assert_eq!(broker.listeners(), [(outside, address)]);
    }
}
