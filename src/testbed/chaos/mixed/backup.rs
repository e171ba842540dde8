//! Backups of the cluster under test, and restores of them into a second cluster of one node.

use std::fs;
use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::tier::Tiering;
use super::trial::{Done, Miss, Options, Trial};
use crate::model::{
    Anomaly, Finding, Generator, Model, Op, Outcome, Partition, Policy, Retention, Shape, Step,
    TopicSpec,
};
use crate::types::NodeId;

/// The offset of the restore cluster's ports from the ports of the cluster under test.
const TARGET_PORT_OFFSET: u16 = 7;
const TARGET_NODE: NodeId = NodeId(1);
/// The name under which one topic is restored a second time.
const COPY: &str = "copy";
/// Long enough for the brokers to run a few retention checks.
const RETENTION_CHECKS: Duration = Duration::from_millis(700);

impl Trial {
    /// Takes a backup and saves a copy of the model. No other step runs meanwhile, so the backup
    /// must match that copy.
    pub(super) async fn back_up(&mut self) -> Done {
        self.backed_up = None;
        let directory = self.backup_directory();
        self.command(&["backup", "create", &directory, "--timeout", "2"]).await?;
        self.backed_up = Some(self.model.clone());
        Ok(())
    }

    fn backup_directory(&self) -> String {
        self.site.directory.join("backup").display().to_string()
    }

    pub(super) async fn restore(&mut self, used: Option<Retention>) -> Done {
        if self.tiering.as_mut().is_some_and(Tiering::draws_schedule) {
            return Box::pin(self.restore_scheduled(used)).await;
        }
        let backed_up =
            self.backed_up.clone().ok_or_else(|| Miss::refused("the last backup failed"))?;
        Box::pin(self.restore_from(&self.backup_directory(), backed_up, used)).await
    }

    pub(super) async fn restore_from(
        &mut self,
        backup: &str,
        backed_up: Model,
        used: Option<Retention>,
    ) -> Done {
        let mut setup = self.setup.clone();
        setup.shape = Shape { brokers: 1, dedicated_controllers: 0 };
        setup.faults.clear();
        let directory = self.site.directory.join("restored");
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        let options = Options {
            base_port: self.options.base_port + TARGET_PORT_OFFSET,
            ..self.options.clone()
        };
        let target = Box::pin(Trial::start(&setup, &directory, options)).await;
        let mut target = target.map_err(|failure| Miss::refused(failure.to_string()))?;
        if let Some(retention) = used {
            target.put_to_use(retention).await?;
        }
        let restored = target
            .command(&["restore", backup, "--accept-loss", "--replication-factor", "1"])
            .await;
        if used.is_some() {
            sleep(RETENTION_CHECKS).await;
            target.judge_only_replicas().await;
        }
        match &restored {
            Ok(()) => {
                target.model = backed_up.clone();
                if let Some(topic) = Box::pin(target.restore_copy(backup, self.steps)).await {
                    self.remark(&format!("restore --topic {topic} --as {COPY}"));
                }
                // The originals have their own retention and compaction, and must not notice the copy.
                target.model = backed_up;
                target.judge_only_replicas().await;
                target.model.reserve_schema_ids(&self.model);
                Box::pin(target.judge_schemas(false)).await;
                Box::pin(target.register_schema()).await;
            }
            // A restore into a used cluster may be refused to protect what is there.
            Err(_) if used.is_some() => {}
            Err(miss) => {
                target.findings.push(Finding::new(Anomaly::Blocked, None, miss.text.clone()))
            }
        }
        self.reads += target.reads;
        // Like any consumer, a backup can be overtaken by the removal of a tombstone.
        let findings = target.findings.drain(..).filter(|it| it.anomaly != Anomaly::Revived);
        self.findings.extend(
            findings.map(|it| Finding { text: format!("after a restore, {}", it.text), ..it }),
        );
        restored
    }

    /// Restores the topic that `choice` selects under another name, and checks the copy. Returns the original's name.
    async fn restore_copy(&mut self, backup: &str, choice: usize) -> Option<String> {
        let mut originals = self.model.partitions();
        let topic = originals.get(choice.checked_rem(originals.len())?)?.topic.clone();
        originals.retain(|it| it.topic == topic);
        let arguments = [
            "restore",
            backup,
            "--accept-loss",
            "--replication-factor",
            "1",
            "--topic",
            &topic,
            "--as",
            COPY,
        ];
        let earlier = self.findings.len();
        match self.command(&arguments).await {
            Ok(()) => {
                self.refresh().await;
                for original in &originals {
                    let copy = Partition { topic: COPY.to_owned(), index: original.index };
                    self.judge_restored(&copy, original).await;
                }
            }
            Err(miss) => self.findings.push(Finding::new(Anomaly::Blocked, None, miss.text)),
        }
        for finding in &mut self.findings[earlier..] {
            finding.text = format!("in a copy of {topic}, {}", finding.text);
        }
        Some(topic)
    }

    /// Sets a cluster-wide default retention, and creates a topic that inherits it and holds old
    /// records.
    async fn put_to_use(&mut self, retention: Retention) -> Done {
        let spec = TopicSpec {
            name: "ledger".to_owned(),
            partitions: 1,
            factor: None,
            policy: Policy::Delete,
            retention: Retention::Inherited,
            segment_ms: 100,
            delete_retention_ms: 100,
            is_page_cache: false,
        };
        let mut write = Generator::new(&self.setup)
            .last_write(&Partition { topic: spec.name.clone(), index: 0 });
        write.is_old = true;
        for op in [Op::AlterDefaultRetention(retention), Op::CreateTopic(spec), Op::Write(write)] {
            let step = Step::Do(op.clone());
            self.begin(&step);
            self.allow(self.options.heal_timeout);
            let done = match &op {
                Op::Write(write) => self.write(write).await,
                _ => Box::pin(self.administer(&op)).await,
            };
            self.end(&step, &done);
            done.map_err(|miss| Miss { outcome: Outcome::Refused, ..miss })?;
        }
        Ok(())
    }

    async fn judge_only_replicas(&mut self) {
        self.refresh().await;
        for partition in self.model.partitions() {
            self.judge_restored(&partition, &partition).await;
        }
    }

    /// Checks that a restored partition exists, and holds the records of the model's partition `original`.
    async fn judge_restored(&mut self, partition: &Partition, original: &Partition) {
        let facts = &self.metadata.facts;
        if facts.find_partition(partition).is_none() && !facts.is_stale {
            let text = "it does not exist".to_owned();
            self.findings.push(Finding::new(Anomaly::Lost, Some(partition), text));
        } else {
            Box::pin(self.judge_copy(partition, original, TARGET_NODE)).await;
        }
    }

    /// Runs a `kontiki` subcommand against the cluster.
    pub(super) async fn command(&mut self, arguments: &[&str]) -> Done {
        self.output_of(arguments).await.map(drop)
    }

    /// Runs a `kontiki` subcommand against the cluster, and returns its standard output.
    pub(super) async fn output_of(&mut self, arguments: &[&str]) -> Done<Vec<u8>> {
        let brokers = self
            .site
            .sound_brokers()
            .into_iter()
            .map(|id| self.site.client_address(id).to_string());
        let mut command = Command::new(std::env::current_exe()?);
        command.args(arguments).arg("--bootstrap").arg(brokers.collect::<Vec<_>>().join(","));
        command.env_remove("KONTIKI_COMMAND_CONFIG").stdin(Stdio::null());
        let output = spawn_blocking(move || command.output()).await.map_err(io::Error::other)??;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        let error =
            errors.lines().rfind(|line| line.starts_with("error")).or(errors.lines().last());
        Err(Miss::unknown(format!(
            "kontiki {} failed: {}",
            arguments[0],
            error.unwrap_or_default()
        )))
    }
}
