//! Authentication, authorization and quota mechanisms.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod acl;
pub mod audit;
pub mod initial_users;
pub mod node_principals;
pub mod quota;
pub mod sasl;
pub mod tokens;

use kontiki_control::{controller, metadata};
use kontiki_net as net;
use kontiki_protocol::{protocol, types};
