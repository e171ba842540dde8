//! How clients and other nodes reach the listeners of a broker.
//!
//! A release without named listeners registers one plaintext client address, which stands for every name.

use super::RegisterBrokerRecord;
use crate::types::HostPort;
use crate::types::listener::{ListenerName, SecurityProtocol};

impl RegisterBrokerRecord {
    /// The security protocol of `listener`. `None` if the broker's registration does not state it.
    pub fn protocol(&self, listener: &ListenerName) -> Option<SecurityProtocol> {
        self.features.protocols.get(listener).copied()
    }

    /// The broker's inter-broker listener and its security protocol. `None` if the registration does not state them.
    pub fn inter_broker(&self) -> Option<(ListenerName, SecurityProtocol)> {
        if self.features.listeners.is_empty() {
            return Some((ListenerName::default(), SecurityProtocol::Plaintext));
        }
        let name = self.features.inter_broker.clone()?;
        self.protocol(&name).map(|protocol| (name, protocol))
    }

    /// Where clients of `listener` reach this broker. `None` if it has no such listener.
    pub fn endpoint(&self, listener: &ListenerName) -> Option<HostPort> {
        if self.features.listeners.is_empty() {
            return Some(self.endpoints.client.clone());
        }
        self.features.listeners.get(listener).cloned()
    }

    /// All client listeners of this broker.
    pub fn listeners(&self) -> Vec<(ListenerName, HostPort)> {
        if self.features.listeners.is_empty() {
            return vec![(ListenerName::default(), self.endpoints.client.clone())];
        }
        self.features.listeners.clone().into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::registration;

    #[test]
    fn endpoints_are_found_by_name() {
        let outside = ListenerName::new("out-1");
        let address: HostPort = "[::1]:9094".parse().unwrap();
        let mut broker = registration(1, 1);
        assert_eq!(broker.endpoint(&outside), Some(broker.endpoints.client.clone()));

        broker.features.listeners.insert(outside.clone(), address.clone());
        assert_eq!(broker.endpoint(&outside), Some(address.clone()));
        assert_eq!(broker.endpoint(&ListenerName::new("out")), None);
        assert_eq!(broker.listeners(), [(outside, address)]);
    }
}
