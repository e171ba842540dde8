//! ACL matching with the semantics of Kafka's StandardAuthorizer.

mod settings;

pub(crate) use self::settings::AclSettings;
