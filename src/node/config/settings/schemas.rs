//! Reads the settings of the schema registry with which a node decodes records, and validates those
//! of the built-in registry.

use kontiki_schemas::registry::LEVELS;

use crate::config::Reader;
use crate::config::keys::{REGISTRY_LEVEL, REGISTRY_TAKEOVER, REGISTRY_TOKEN, REGISTRY_USER};
use crate::schema::RegistrySettings;
use crate::types::settings::check_resolved;

pub(in crate::config) fn read(reader: &mut Reader<'_>) -> Option<RegistrySettings> {
    // These two take effect through the broker's registration.
    reader.boolean(REGISTRY_TAKEOVER);
    let level = reader.text(REGISTRY_LEVEL);
    if !LEVELS.iter().any(|it| it.eq_ignore_ascii_case(level.trim())) {
        reader
            .problems
            .push(format!("{REGISTRY_LEVEL}={level}: expected one of {}", LEVELS.join(", ")));
    }
    let login = reader.text(REGISTRY_USER).trim();
    let password = login.split_once(':').unwrap_or_default().1;
    let token = reader.text(REGISTRY_TOKEN).trim();
    for (key, secrets) in [(REGISTRY_USER, &[login, password][..]), (REGISTRY_TOKEN, &[token][..])]
    {
        let unresolved = secrets.iter().find_map(|secret| check_resolved(secret).err());
        reader.problems.extend(unresolved.map(|reason| format!("{key} {reason}")));
    }
    let given = reader.set.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let settings = RegistrySettings::read(&given.collect());
    settings.unwrap_or_else(|problem| {
        reader.problems.push(problem);
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::config::keys::{NODE_ID, REGISTRY_URL};

    fn load(url: &str, key: &str, value: &str) -> Result<Config, String> {
        let set = [(NODE_ID, "1"), (REGISTRY_URL, url), (key, value)];
        let set = set.map(|(key, value)| (key.to_owned(), value.to_owned()));
        Config::load(None, &set).map_err(|it| it.to_string())
    }

    #[test]
    fn secrets_appear_neither_in_settings_nor_in_errors() {
        for key in [REGISTRY_USER, REGISTRY_TOKEN, "schema.registry.ssl.key.password"] {
            let config = load("http://localhost", key, "a:hunter2").unwrap();
            let shown = format!("{config:?} {:?}", config.schemas.as_ref().unwrap());
            assert!(shown.contains("http://localhost") && !shown.contains("hunter2"), "{shown}");
        }
        for (url, key, value, mentions) in [
            ("http://a:hunter2@localhost", REGISTRY_USER, "", "user name or password"),
            ("http://localhost", REGISTRY_USER, "hunter2", "USER:PASSWORD"),
            ("http://localhost", REGISTRY_USER, "a:${hunter2}", "placeholder"),
            ("", REGISTRY_TOKEN, "hunter2", "must be set"),
            ("https://localhost", "schema.registry.ssl.truststore.location", "no.pem", "no.pem"),
        ] {
            let error = load(url, key, value).unwrap_err();
            assert!(error.contains(mentions) && !error.contains("hunter2"), "{error}");
        }
    }
}
