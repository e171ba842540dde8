//! The bootstrap address and login with which `kontiki dev`, and the command that it runs, reach
//! the cluster.

use std::path::PathBuf;

use super::layout::Layout;
use super::secure;
use crate::cli::connect::read_command_config;
use crate::cli::error::Failure;
use crate::client::{Client, ClientConfig, Security};

#[derive(Debug)]
pub(super) struct Access {
    pub(super) nodes: u16,
    pub(super) bootstrap: String,
    /// The path of the administrator's client properties file; `None` unless the cluster is secure.
    pub(super) login: Option<PathBuf>,
}

impl Access {
    pub(super) fn to(layout: &Layout) -> Self {
        Self {
            nodes: layout.nodes,
            bootstrap: layout.bootstrap(),
            login: layout.secrets().map(|it| it.path(secure::JAVA)),
        }
    }

    pub(super) async fn client(&self) -> Result<Client, Failure> {
        let security = match &self.login {
            Some(path) => read_command_config(path).map_err(Failure::refused)?.0,
            None => Security::default(),
        };
        Ok(Client::connect_secured(ClientConfig::new(&[&self.bootstrap])?, &security).await?)
    }
}
