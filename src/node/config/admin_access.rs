//! Which callers the admin listener serves, and how they log in.

use super::keys::*;
use super::tls::strip_https;
use super::{NodeSasl, Problems, Reader, Texts, Topology};
use crate::admin::{Access, Anonymous};

const AUTHORIZER: &str = "authorizer.class.name";
const ADMIN_MECHANISMS: &str = "listener.name.admin.sasl.enabled.mechanisms";

impl Texts {
    pub(super) fn admin_access(
        &self,
        topology: &Topology,
        sasl: &NodeSasl,
    ) -> Result<Access, Problems> {
        let authenticators = match &sasl.admin {
            Some(own) => vec![own.clone()],
            None => sasl.all().cloned().collect(),
        };
        let console = self.console_logins(sasl)?;
        self.read(|reader| Access { authenticators, console, ..reader.admin_rules(topology) })
    }
}

impl Reader<'_> {
    /// Reads the access settings of the admin listener. The result has no authenticators yet.
    pub(super) fn admin_rules(&mut self, topology: &Topology) -> Access {
        let is_https = strip_https(self.text(ADMIN_LISTENER)).is_some();
        Access {
            anonymous: self.admin_anonymous(topology),
            remote_logins: self.parsed(ADMIN_PLAINTEXT_LOGIN, false) || is_https,
            protects_metrics: !self.parsed(ADMIN_OPEN_METRICS, false),
            host_names: self.admin_host_names(),
            ..Access::default()
        }
    }

    fn admin_host_names(&mut self) -> Vec<String> {
        let names = self.text(ADMIN_HOST_NAMES).split(',').map(str::trim);
        let names: Vec<String> = names.filter(|it| !it.is_empty()).map(str::to_owned).collect();
        let is_name =
            |name: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it));
        if let Some(bad) = names.iter().find(|name| !is_name(name)) {
            self.problems.push(format!(
                "{ADMIN_HOST_NAMES}: {bad:?} is not a host name; leave out schemes, ports and wildcards"
            ));
        }
        names
    }

    fn admin_anonymous(&mut self, topology: &Topology) -> Anonymous {
        let served = topology.clients.iter().chain(&topology.peers).map(|it| it.protocol);
        let dialled = topology.controller.iter().chain([&topology.inter_broker]).map(|it| it.1);
        let has_sasl = served.chain(dialled).any(|protocol| protocol.has_sasl());
        let has_authorizer = !self.text(AUTHORIZER).is_empty();
        let has_own_logins =
            [ADMIN_MECHANISMS, OIDC_ISSUER].iter().any(|it| !self.text(it).is_empty());
        let text = self.text(ADMIN_ANONYMOUS);
        let reason = match text.to_ascii_lowercase().as_str() {
            "" if has_authorizer || has_own_logins || self.requires_logins(topology) => {
                return Anonymous::Nowhere;
            }
            "" if has_sasl => return Anonymous::Loopback,
            "true" | "loopback" if has_authorizer => format!(
                "with {AUTHORIZER}, the admin port always requires a login; {ADMIN_OPEN_METRICS}=true opens /metrics"
            ),
            "" | "true" => return Anonymous::Everywhere,
            "loopback" => return Anonymous::Loopback,
            "false" => return Anonymous::Nowhere,
            _ => "expected true, false or loopback".to_owned(),
        };
        self.problems.push(format!("{ADMIN_ANONYMOUS}={text}: {reason}"));
        Anonymous::Nowhere
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer super.users=User:ANONYMOUS";
    const SASL: &str = "listeners=PLAINTEXT://127.0.0.1:1,SASL_PLAINTEXT://127.0.0.1:2 sasl.enabled.mechanisms=SCRAM-SHA-256";
    const ONLY_SASL: &str = "listeners=SASL_PLAINTEXT://127.0.0.1:2 sasl.enabled.mechanisms=SCRAM-SHA-256 \
        listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule\t\
        required\tusername=\"n\"\tpassword=\"p\";";
    const EXPOSED: &str = "admin.listener=0.0.0.0:3 advertised.admin.listener=localhost:3";

    fn access(settings: &[&str]) -> Result<Access, Problems> {
        let pairs = settings
            .iter()
            .flat_map(|it| it.split(' '))
            .chain(["node.id=1"])
            .filter_map(|it| it.split_once('='));
        let set: Vec<_> = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        Ok(Config::load(None, &set)?.listeners.admin)
    }

    #[test]
    fn the_admin_port_closes_with_the_rest_of_the_node() {
        for (settings, expected) in [
            (&[][..], Anonymous::Everywhere),
            (&[SASL, EXPOSED], Anonymous::Loopback),
            (&[ONLY_SASL], Anonymous::Nowhere),
            (&[ONLY_SASL, "admin.anonymous=loopback"], Anonymous::Loopback),
            (&[SASL, EXPOSED, "allow.unauthenticated.listeners=true"], Anonymous::Loopback),
            (&[SASL, "admin.anonymous=FALSE"], Anonymous::Nowhere),
            (&[SASL, "admin.anonymous=true"], Anonymous::Everywhere),
            (&["listener.name.admin.sasl.enabled.mechanisms=SCRAM-SHA-256"], Anonymous::Nowhere),
            (&[ACLS, EXPOSED, "allow.everyone.if.no.acl.found=true"], Anonymous::Nowhere),
        ] {
            let access = access(settings).unwrap();
            assert_eq!(access.anonymous, expected, "{settings:?}");
            assert!(access.protects_metrics && !access.remote_logins);
        }
        let opened =
            access(&[SASL, "admin.metrics.anonymous=true admin.plaintext.login=true"]).unwrap();
        assert!(!opened.protects_metrics && opened.remote_logins);
        for (settings, named) in [
            (&[ACLS, "admin.anonymous=loopback"][..], ADMIN_ANONYMOUS),
            (&["admin.anonymous=no"], ADMIN_ANONYMOUS),
            (&["admin.host.names=a,b:9292"], ADMIN_HOST_NAMES),
            (&["admin.metrics.anonymous=1"], ADMIN_OPEN_METRICS),
            (&[SASL, EXPOSED, "admin.anonymous=true"], ALLOW_UNAUTHENTICATED),
        ] {
            assert!(access(settings).unwrap_err().to_string().contains(named), "{settings:?}");
        }
    }
}
