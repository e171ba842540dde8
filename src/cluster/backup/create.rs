//! Takes a backup: reads the cluster, commits the result as a new generation (one restorable version of the backup),
//! and prunes old generations.

use std::collections::BTreeMap;

use serde::Serialize;

use super::buffers::Buffers;
use super::job::{Job, Order};
use super::manifest::{Manifest, Summary};
use super::prune::{Pruned, prune};
use super::scheduled::{self, Scheduler};
use super::store::Store;
use super::{Error, Location, Observer, Result, Selection, some_of};
use crate::ClusterService;
use crate::client::{Admin, LogReader};
use crate::metadata::InternalTopic;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::storage::remote::Pins;
use crate::types::text::count;

#[derive(Debug)]
pub struct BackupRequest {
    pub location: Location,
    pub selection: Selection,
    /// If true, all records are copied again, and no file of an earlier backup run is reused.
    pub full: bool,
    /// How many generations (restorable versions of the backup) to keep, including the new one. `None` keeps all.
    pub keep: Option<usize>,
    /// If true, pruning may also remove the last generation that holds a topic which
    /// later generations lack.
    pub prune_dropped: bool,
    /// Set for a scheduled backup.
    pub scheduler: Option<Scheduler>,
}

#[derive(Debug, Serialize)]
pub struct BackupReport {
    #[serde(flatten)]
    pub summary: Summary,
    /// The bytes of records that this backup run added.
    pub copied: u64,
    /// The number of partitions that were copied from their start, because their log does not continue what the
    /// previous backup run stored.
    pub recopied_partitions: usize,
    pub removed_generations: Vec<u32>,
    /// Old generations (versions of the backup) that pruning kept despite the `keep` limit, because each is the last to
    /// hold the records of some topic.
    pub(crate) spared_generations: Vec<u32>,
    pub warnings: Vec<String>,
}

impl ClusterService {
    pub async fn back_up(
        &self,
        context: &RequestContext,
        request: &BackupRequest,
        observer: &dyn Observer,
    ) -> Result<BackupReport> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let (reader, selection) = (LogReader::new(admin), &request.selection);
        let view = reader.refresh().await?;
        let names = view.topics.keys().map(String::as_str);
        let names: Vec<_> = names.filter(|name| InternalTopic::of_name(name).is_none()).collect();
        self.refuse_hidden_topics(context, admin, request).await?;
        let mut warnings = selection.check(&names, "the cluster")?;
        warnings.extend(super::schemas::warn_if_left_out(selection, &names));
        let cluster_id = view.cluster_id.map(|id| id.to_string()).unwrap_or_default();
        request.location.create()?;
        let mut store = Store::open_to_write(&request.location, &cluster_id)?;
        let buffers = request.scheduler.as_ref().map_or(Buffers::FULL, |it| it.buffers);
        store.set_buffers(buffers);
        let previous = match store.generations().last().map(|it| store.manifest(*it)) {
            Some(Err(Error::Damaged(_))) if request.full => None,
            Some(Err(Error::Damaged(problem))) if request.scheduler.is_none() => {
                return Err(Error::Damaged(format!(
                    "{problem}; pass --full to copy everything again"
                )));
            }
            previous => previous.transpose()?,
        };

        let pins = match &request.scheduler {
            Some(scheduler) => scheduler.begin(&store).await?,
            None if store.is_scheduled()? => {
                return Err(Error::Refused(
                    "this is the folder of the scheduled backups; use another directory or prefix"
                        .to_owned(),
                ));
            }
            None => Pins::default(),
        };
        let mut job = Job::new(Order {
            admin,
            store: &store,
            observer,
            selection,
            previous: previous.as_ref().filter(|_| !request.full),
            pins,
            readers: buffers.readers,
            allows_gaps: request.scheduler.is_some(),
        });
        let taken = Box::pin(job.run(cluster_id, &mut warnings)).await;
        let recopied_partitions = job.recopied_partitions();
        drop(job);
        let committed = match (taken, &request.scheduler) {
            (Ok(taken), Some(it)) => it.commit(&mut store, previous.as_ref(), taken).await,
            (taken, _) => taken.and_then(|it| store.commit(&it).map(|()| it)),
        };
        // The next backup removes what this cannot.
        let manifest = committed.inspect_err(|_| _ = store.discard_unfinished())?;

        let is_scheduled = request.scheduler.is_some();
        let pruned = match request.keep {
            Some(keep) => {
                // On a schedule, reading all files each time would cost as much as a full backup.
                let checked = (!is_scheduled).then_some(&manifest);
                prune(&mut store, checked, keep, !request.prune_dropped, observer).map_err(
                    |error| match error {
                        Error::Damaged(_) if is_scheduled => error,
                        _ => {
                            let (generation, what) = (
                                manifest.generation,
                                if is_scheduled { "removing older ones" } else { "--keep" },
                            );
                            Error::Refused(format!(
                                "generation {generation} was written, but {what} failed: {error}"
                            ))
                        }
                    },
                )?
            }
            None => Pruned::default(),
        };
        if is_scheduled {
            store.release_pins()?;
        }
        let spared_generations: Vec<_> = pruned.spared.iter().map(|it| it.0).collect();
        let is_reported = |it| pruned.removed.contains(&it) || spared_generations.contains(&it);
        let previous = previous.filter(|it| !is_reported(it.generation));
        warnings.extend(previous.and_then(|previous| warn_of_lost_topics(&previous, &manifest)));
        warnings.extend(pruned.spared.iter().map(|(generation, topics)| {
            let reason = last_with(*generation, topics);
            format!("{reason}; --keep spares it until you add --prune-dropped")
        }));
        let own = manifest.files().filter(|file| file.generation == manifest.generation);
        Ok(BackupReport {
            summary: manifest.summary(),
            copied: own.map(|file| file.size).sum(),
            recopied_partitions,
            removed_generations: pruned.removed,
            spared_generations,
            warnings,
        })
    }

    /// Fails if the selection may include topics that the user is not allowed to describe. The backup
    /// would lack those topics and still look complete.
    async fn refuse_hidden_topics(
        &self,
        context: &RequestContext,
        admin: &Admin,
        request: &BackupRequest,
    ) -> Result<()> {
        let selection = &request.selection;
        let hidden = self.hidden_user_topics(context).await?;
        let is_wanted =
            |name: &str| InternalTopic::of_name(name).is_none() && selection.has_topic(name);
        if hidden == Some(0) || !admin.may_hide_among(&selection.prefixes(), &is_wanted).await? {
            return Ok(());
        }
        let found = hidden.map_or_else(
            || "may have topics".to_owned(),
            |hidden| format!("has {}", count(hidden, "topic")),
        );
        let advice = match request.scheduler {
            Some(_) => scheduled::UNAUTHENTICATED,
            None => {
                "grant it Read and DescribeConfigs on them, or choose topics with --topic or --exclude-topic"
            }
        };
        Err(Error::Refused(format!(
            "the cluster {found} that this user may not describe, and the backup could lack them; {advice}"
        )))
    }
}

fn warn_of_lost_topics(previous: &Manifest, new: &Manifest) -> Option<String> {
    let ids: BTreeMap<_, _> = new.topics.iter().map(|it| (&it.name, &it.id)).collect();
    let lost = previous.topics.iter().filter(|it| ids.get(&it.name) != Some(&&it.id));
    let lost: Vec<_> = lost.map(|it| it.name.as_str()).collect();
    (!lost.is_empty()).then(|| last_with(previous.generation, &lost))
}

fn last_with(generation: u32, topics: &[impl AsRef<str>]) -> String {
    format!(
        "generation {generation} is the last with the records of these deleted, re-created or unselected topics: {}",
        some_of(topics)
    )
}
