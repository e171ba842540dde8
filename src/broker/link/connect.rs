//! Connects a cluster link, which copies topics from another cluster, to that source cluster. Also validates the link's
//! client security settings.
//!
//! Invariant: a link's settings come from a client's request, so they must not be able to make a broker read a local
//! file or authenticate with the broker's own credentials.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;

use crate::client::{Error, KafkaConnection, Security};
use crate::link::source::{Connector, Credentials, ExportCredentials, REQUEST_TIMEOUT, Transport};
use crate::metadata::link::SourceAccess;
use crate::metadata::roles::{ListRoles, Roles};
use crate::net::{self, BoxFuture};
use crate::protocol::Refusal;
use crate::protocol::envelope::Sealed;
use crate::protocol::kafka::{Api, Encoded};
use crate::protocol::native::Kind;
use crate::types::HostPort;
use crate::types::gather::Gather;

/// Returns true if the client property `key` is a TLS, SASL or other security setting.
pub fn is_security_key(key: &str) -> bool {
    key == "security.protocol"
        || ["ssl.", "sasl.", "java.security."].iter().any(|it| key.starts_with(it))
}

/// Returns `key` for use in an error message, or a placeholder if it is not a well-formed property name. A malformed
/// key could be a stray line of a private key.
pub fn shown_key(key: &str) -> &str {
    let is_name = key.bytes().all(|it| matches!(it, b'a'..=b'z' | b'.' | b'_' | b'-'));
    if is_name { key } else { "(malformed key)" }
}

fn check(properties: &BTreeMap<String, String>) -> Result<(), String> {
    for key in properties.keys() {
        if !is_security_key(key) {
            return Err(format!("{} is not a security setting", shown_key(key)));
        }
        if key.starts_with("java.") || [".location", ".file"].iter().any(|it| key.ends_with(it)) {
            return Err(format!(
                "{} names a file, which a link may not read; give its content inline, as PEM for a key or trust store",
                shown_key(key)
            ));
        }
    }
    let get = |key: &str| properties.get(key).map(|it| it.trim()).filter(|it| !it.is_empty());
    if !get("security.protocol").is_some_and(|it| it.to_uppercase().starts_with("SASL")) {
        return Ok(());
    }
    let mechanism =
        get("sasl.mechanism").or(get("sasl.mechanisms")).unwrap_or("GSSAPI").to_uppercase();
    if mechanism == "GSSAPI" {
        let reason = "a link cannot use Kerberos, which needs files on every broker";
        return Err(format!(
            "{reason}; set sasl.mechanism to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"
        ));
    }
    if mechanism == "AWS_MSK_IAM" {
        return Err("a link cannot use AWS_MSK_IAM; use a listener of MSK with SCRAM or client certificates, or MirrorMaker 2 for MSK Serverless".to_owned());
    }
    let is_oauth = mechanism == "OAUTHBEARER";
    // Without it, the login would come from the JAAS file of the broker's process.
    if get("sasl.jaas.config").is_none() && (is_oauth || get("sasl.username").is_none()) {
        return Err("sasl.jaas.config is not set".to_owned());
    }
    let names_file =
        |value: &String| ["file:", ".location"].iter().any(|it| value.to_lowercase().contains(it));
    match properties
        .iter()
        .find(|(key, value)| is_oauth && key.starts_with("sasl.") && names_file(value))
    {
        Some((key, _)) => {
            Err(format!("{} names a file, which a link may not read", shown_key(key)))
        }
        None => Ok(()),
    }
}

pub fn connector(access: &SourceAccess) -> Result<Arc<dyn Connector>, String> {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    let properties = access.security.iter().map(|(key, value)| (key.clone(), text(value.expose())));
    let properties = properties.gather();
    check(&properties)?;
    let security = Security::from_properties(properties).map_err(|error| error.to_string())?;
    Ok(Arc::new(Sockets(security.connector())))
}

struct Sockets(net::Connector);

impl Sockets {
    /// Makes one call of Kontiki's native protocol.
    async fn call<R: DeserializeOwned>(&self, address: &HostPort, call: Sealed) -> io::Result<R> {
        let peers = net::Peers::over(self.0.clone(), None, net::Limits::DEFAULT);
        let answer = peers.call(address, Kind::Message, &call, Bytes::new(), REQUEST_TIMEOUT).await;
        answer.map(|(answer, _)| answer).map_err(io::Error::other)
    }
}

impl Connector for Sockets {
    fn credentials<'a>(
        &'a self,
        address: &'a HostPort,
        call: ExportCredentials,
    ) -> BoxFuture<'a, io::Result<Result<Credentials, Refusal>>> {
        Box::pin(self.call(address, Sealed::new(&call)))
    }

    fn roles<'a>(
        &'a self,
        address: &'a HostPort,
    ) -> BoxFuture<'a, io::Result<Result<Roles, Refusal>>> {
        Box::pin(self.call(address, Sealed::new(&ListRoles)))
    }

    fn connect<'a>(
        &'a self,
        address: &'a HostPort,
    ) -> BoxFuture<'a, io::Result<Box<dyn Transport>>> {
        Box::pin(async move {
            match KafkaConnection::connect(&self.0, address).await {
                Ok(connection) => Ok(Box::new(connection) as Box<dyn Transport>),
                Err(Error::Unreachable { cause, .. }) => Err(io::Error::other(cause)),
                Err(Error::Refused(refusal)) => Err(io::Error::other(refusal.message)),
                Err(error) => Err(io::Error::other(error.to_string())),
            }
        })
    }
}

impl Transport for KafkaConnection {
    fn highest(&self, api: Api) -> Option<i16> {
        self.version(api).ok()
    }

    fn is_expiring(&self) -> bool {
        Self::is_expiring(self)
    }

    fn exchange<'a>(&'a mut self, request: &'a Encoded) -> BoxFuture<'a, io::Result<BytesMut>> {
        Box::pin(self.round_trip(request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_reach_a_file_of_the_broker_are_refused() {
        let oauth = "security.protocol=SASL_SSL sasl.mechanism=OAUTHBEARER sasl.jaas.config=x";
        for (text, expected) in [
            ("ssl.truststore.location=ca.pem", "names a file"),
            ("java.security.auth.login.config=jaas.conf", "names a file"),
            ("config.providers=file", "not a security setting"),
            ("security.protocol=sasl_ssl", "Kerberos"),
            ("security.protocol=SASL_SSL sasl.mechanism=PLAIN", "sasl.jaas.config is not set"),
            (&format!("{oauth} sasl.oauthbearer.token.endpoint.url=FILE:/token"), "names a file"),
        ] {
            let properties = text.split(' ').filter_map(|it| it.split_once('='));
            let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
            let error = check(&properties.collect()).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
