//! The certificates, passwords and settings of `kontiki dev --secure`, in the directory `secure` beside the nodes' data.
//!
//! Clients log in with SASL over TLS. Nodes identify each other by certificates, and the CA signs no others.
//!
//! Invariant: secrets are only in files of mode 0600, never in arguments or output.

mod certificates;
mod probe;
#[cfg(test)]
mod secure_test;
mod settings;

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

pub(crate) use self::probe::Probe;
pub(crate) use self::settings::Settings;
use crate::types::{random, text_file, time};

pub(super) const USER: &str = "admin";
pub(super) const JAVA: &str = "client.properties";
pub(super) const LIBRDKAFKA: &str = "librdkafka.properties";
pub(super) const CURL: &str = "curl.conf";
pub(super) const PASSWORD: &str = "admin.password";
const CA: &str = "ca.pem";
const CA_KEY: &str = "ca.key";
const SERVER: &str = "server.properties";

#[derive(Debug, Clone)]
pub(crate) struct Secrets {
    directory: PathBuf,
}

impl Secrets {
    pub(crate) fn of(data: &Path) -> Self {
        Self { directory: data.join("secure") }
    }

    /// Returns true if a secure cluster was started in this data directory, or if that cannot be determined.
    pub(super) fn exist(&self) -> bool {
        self.directory.is_dir()
            && [CA_KEY, PASSWORD].iter().any(|name| self.path(name).try_exists().unwrap_or(true))
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Returns the path of the properties file with the settings that all nodes share.
    pub(crate) fn server_file(&self) -> PathBuf {
        self.path(SERVER)
    }

    /// The admin user's `--command-config` file.
    pub(crate) fn client_file(&self) -> PathBuf {
        self.path(JAVA)
    }

    /// Creates the CA and the admin password unless they exist. Always rewrites the settings files, because the directory
    /// may have moved.
    pub(super) fn prepare(&self, bootstrap: &str) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        fs::set_permissions(&self.directory, Permissions::from_mode(0o700))?;
        let password = self.password()?;
        self.ensure_authority(time::wall_ms())?;
        self.write(SERVER, &settings::properties(&self.server_settings(&password)))?;
        let files = self.client_files(bootstrap, &password);
        files.iter().try_for_each(|(name, text)| self.write(name, text))
    }

    pub(super) fn view(&self) -> Value {
        let path = |name| self.path(name).display().to_string();
        json!({
            "user": USER,
            "password_file": path(PASSWORD),
            "ca": path(CA),
            "command_config": path(JAVA),
            "librdkafka_config": path(LIBRDKAFKA),
            "curl_config": path(CURL),
        })
    }

    fn password(&self) -> io::Result<String> {
        let Some(text) = self.read(PASSWORD)? else {
            let password = random_password();
            return self.write(PASSWORD, &format!("{password}\n")).map(|()| password);
        };
        let password = text.trim();
        // These need no escaping in any of the generated files.
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.+/=".contains(it);
        if password.is_empty() || !password.chars().all(is_plain) {
            return Err(self.damaged(PASSWORD, "expected one line of letters, digits and -_.+/="));
        }
        Ok(password.to_owned())
    }

    /// Reads a secret file; `None` if it does not exist. Also resets its mode to 0600, which a copy may have lost.
    fn read(&self, name: &str) -> io::Result<Option<String>> {
        let path = self.path(name);
        let read = fs::read(&path).and_then(|bytes| {
            fs::set_permissions(&path, Permissions::from_mode(0o600)).map(|()| bytes)
        });
        match read {
            Ok(bytes) => Ok(Some(text_file::decode_lossy(&bytes).into_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io::Error::other(format!("cannot read {}: {error}", path.display()))),
        }
    }

    /// Replaces the file atomically.
    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        let (path, temporary) = (self.path(name), self.path(&format!("{name}.tmp")));
        let _ = fs::remove_file(&temporary);
        let file = File::options().write(true).create_new(true).mode(0o600).open(&temporary);
        file.and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()))
            .and_then(|()| fs::rename(&temporary, &path))
            .map_err(|error| io::Error::other(format!("cannot write {}: {error}", path.display())))
    }

    fn damaged(&self, name: &str, reason: impl std::fmt::Display) -> io::Error {
        io::Error::other(format!(
            "{}: {reason}; restore the file, or delete it and restart `kontiki dev` to generate a new one",
            self.path(name).display()
        ))
    }
}

/// Returns a password of 128 random bits from the operating system, in hexadecimal.
fn random_password() -> String {
    format!("{:016x}{:016x}", random::seed(), random::seed())
}
