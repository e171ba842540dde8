//! Fuzz targets for private parsers, by name, for `make fuzz-security` and `make fuzz-schemas`. Not
//! part of a release build.
//!
//! Each target takes arbitrary bytes, and panics if its parser violates an invariant. `fuzz/seeds/NAME` has
//! valid inputs for it.

use kontiki_schemas::{fuzz as registry, language};

use crate::net::tls;
use crate::security::sasl::{gssapi, jaas, oauth, plain, scram};
use crate::security::{acl, node_principals};
use crate::{admin, config, net, schema};

type Check = fn(&[u8]);

const PARSERS: &[(&str, Check)] = &[
    ("acl-settings", acl::settings::fuzz),
    ("caller-preamble", net::on_behalf::fuzz),
    ("certificate", tls::fuzz::subject),
    ("certificate-chain", tls::fuzz::certificate_chain),
    ("gssapi-layers", gssapi::layers::fuzz),
    ("http-credentials", admin::credentials::fuzz),
    ("initial-users", config::initial_users::fuzz),
    ("jaas", jaas::fuzz),
    ("jwks", oauth::keys::fuzz),
    ("jwt", oauth::jwt::fuzz),
    ("kerberos-rules", gssapi::rules::fuzz),
    ("key-store", tls::fuzz::binary_store),
    ("mapping-rules", tls::fuzz::mapping_rules),
    ("oauthbearer", oauth::message::fuzz),
    ("peer-principals", node_principals::fuzz),
    ("pem", tls::fuzz::pem_text),
    ("plain", plain::fuzz),
    ("schema-avro", schema::fuzz::avro),
    ("schema-internal", schema::fuzz::internal),
    ("schema-json", schema::fuzz::json),
    ("schema-protobuf", schema::fuzz::protobuf),
    ("schema-registry-api", registry::api),
    ("schema-registry-avro", |it| registry::language(language::AVRO, it)),
    ("schema-registry-json", |it| registry::language(language::JSON, it)),
    ("schema-registry-protobuf", |it| registry::language(language::PROTOBUF, it)),
    ("scram", scram::fuzz),
];

/// The fuzz target for the parser with this name.
pub fn find_parser(name: &str) -> Option<Check> {
    PARSERS.iter().find(|(other, _)| *other == name).map(|(_, check)| *check)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use super::*;

    fn entries(directory: &Path) -> Vec<PathBuf> {
        let mut paths: Vec<_> =
            fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths
    }

    #[test]
    fn every_parser_has_seeds_and_passes_them() {
        let directories = entries(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/seeds"));
        let names: Vec<_> =
            directories.iter().map(|it| it.file_name().unwrap().to_str().unwrap()).collect();
        assert_eq!(names, Vec::from_iter(PARSERS.iter().map(|(name, _)| *name)));
        for (name, directory) in names.iter().zip(&directories) {
            for seed in entries(directory) {
                find_parser(name).unwrap()(&fs::read(seed).unwrap());
            }
        }
    }
}
