//! The settings of a secure development cluster's nodes and clients.

use super::certificates::{NODE, key_store};
use super::{CA, CURL, JAVA, LIBRDKAFKA, Secrets, USER, random_password};
use crate::metadata::config::list_items;

pub(crate) type Settings = Vec<(String, String)>;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const KEY_STORE: &str = "ssl.keystore.location";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const SUPER_USERS: &str = "super.users";

/// Returns the nodes' principals: the certificate name on the controller listener, and the SASL user on the inter-broker
/// listener.
fn node_principals() -> String {
    format!("User:CN={NODE};User:{NODE}")
}

fn super_users() -> String {
    format!("User:{USER};{}", node_principals())
}

impl Secrets {
    /// Returns the security settings that all nodes share. The admin is a SASL/PLAIN user, which works at every format
    /// level and cannot be deleted by accident.
    pub(super) fn server_settings(&self, password: &str) -> Settings {
        let own = random_password();
        let users = format!(
            r#"{PLAIN_MODULE} username="{NODE}" password="{own}" user_{NODE}="{own}" user_{USER}="{password}";"#
        );
        owned(&[
            ("listener.security.protocol.map", "SASL_SSL:SASL_SSL,CONTROLLER:SSL"),
            ("controller.listener.names", "CONTROLLER"),
            ("inter.broker.listener.name", "SASL_SSL"),
            ("ssl.truststore.location", &self.path(CA).display().to_string()),
            ("listener.name.controller.ssl.client.auth", "required"),
            (MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            ("listener.name.sasl_ssl.plain.sasl.jaas.config", &users),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            (SUPER_USERS, &super_users()),
            ("peer.principals", &node_principals()),
        ])
    }

    /// Returns true if `--secure` sets this key and `--set` must not override it.
    pub(in crate::dev) fn is_reserved(&self, key: &str) -> bool {
        let is_generated = self.server_settings("").iter().any(|(own, _)| own == key);
        key == KEY_STORE || (is_generated && ![MECHANISMS, SUPER_USERS].contains(&key))
    }

    /// Turns the arguments of a plaintext node into those of a secure one, which also reads [`Secrets::server_file`].
    pub(crate) fn secure_node(&self, id: u16, settings: &mut Settings) {
        for (key, value) in &mut *settings {
            *value = match key.as_str() {
                "listeners" => format!("SASL_SSL://{value}"),
                "admin.listener" => format!("https://{value}"),
                SUPER_USERS => format!("{};{value}", super_users()),
                MECHANISMS if !list_items(value).any(|it| it == "PLAIN") => {
                    format!("PLAIN,{value}")
                }
                _ => continue,
            };
        }
        settings.push((KEY_STORE.to_owned(), self.path(&key_store(id)).display().to_string()));
    }

    /// The name and text of each file that logs a client in as the admin user.
    pub(super) fn client_files(
        &self,
        bootstrap: &str,
        password: &str,
    ) -> [(&'static str, String); 3] {
        let ca = self.path(CA).display().to_string();
        let login = format!(r#"{PLAIN_MODULE} username="{USER}" password="{password}";"#);
        let both = format!(
            "bootstrap.servers={bootstrap}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n"
        );
        let java = properties(&owned(&[
            ("sasl.jaas.config", &login),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &ca),
        ]));
        let librdkafka =
            format!("{both}sasl.username={USER}\nsasl.password={password}\nssl.ca.location={ca}\n");
        let ca = ca.replace('\\', r"\\").replace('"', "\\\"");
        let curl = format!("cacert = \"{ca}\"\nuser = \"{USER}:{password}\"\nnoproxy = \"*\"\n");
        [(JAVA, both + &java), (LIBRDKAFKA, librdkafka), (CURL, curl)]
    }
}

fn owned(settings: &[(&str, &str)]) -> Settings {
    settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Formats settings as a Java properties file in ASCII, because Java reads it as Latin-1. The `java_properties` crate
/// would also escape every space, `:` and `=`, and users copy from these files.
pub(super) fn properties(settings: &Settings) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(b'\\') => r"\\".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let mut text = String::new();
    for (key, value) in settings {
        text.extend([key.as_str(), "="]);
        text.extend(value.encode_utf16().map(escape));
        text.push('\n');
    }
    text
}
