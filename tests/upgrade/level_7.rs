//! Keeps the features of format level 7, the schema registry and a topic that validates schema ids, in use
//! throughout an upgrade.

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use crate::harness::{Cluster, Ports, eventually};
use crate::release::Release;

/// Gives each node a schema registry listener. The returned ports must stay reserved while the cluster runs.
pub(crate) fn configure(cluster: &mut Cluster) -> Ports {
    let ports = Ports::reserve();
    for (index, id) in (0..).zip(cluster.ids()) {
        let url = format!("http://127.0.0.1:{}", ports.port(index));
        cluster.node(id).set("schema.registry.listeners", &url);
    }
    ports
}

pub(crate) struct Schemas {
    brokers: Vec<String>,
    directory: PathBuf,
    /// The records written to the topic `validated`, as JSON lines. Each has its own schema version.
    written: String,
}

impl Schemas {
    pub(crate) fn start(cluster: &Cluster, old: Release) -> Self {
        let brokers = cluster.bootstrap();
        let create = "topic create validated --partitions 1";
        old.run(&brokers[0], &format!("{create} -c confluent.value.schema.validation=true"));
        Self { brokers, directory: cluster.directory().to_owned(), written: String::new() }
    }

    /// Registers one more schema version, writes a record with it, and decodes all records through each broker.
    pub(crate) async fn advance(&mut self, release: Release) {
        let version = self.written.lines().count() + 1;
        let field = format!("field{version}");
        let fields = json!([{ "name": field, "type": "long", "default": 0 }]);
        let schema = json!({ "type": "record", "name": "Event", "fields": fields });
        let record = format!("{}\n", json!({ field: version }));
        let [schema_file, record_file] =
            ["event.avsc", "event.json"].map(|name| self.directory.join(name));
        fs::write(&schema_file, schema.to_string()).expect("written");
        fs::write(&record_file, &record).expect("written");
        self.written += &record;

        let broker = &self.brokers[version % self.brokers.len()];
        // The registry refuses changes while `_schemas` changes its leader.
        let register = format!("schema register validated-value {}", schema_file.display());
        eventually(&register, || async {
            let output = release.output(broker, &register);
            if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
        })
        .await;
        let produce = format!("produce validated --file {}", record_file.display());
        release.run(broker, &format!("{produce} --schema validated-value:{version}"));
        assert!(release.refusal(broker, &produce).contains("INVALID_RECORD"));
        for broker in &self.brokers {
            assert_eq!(release.run(broker, "consume validated --decode --until-end"), self.written);
        }
    }
}
