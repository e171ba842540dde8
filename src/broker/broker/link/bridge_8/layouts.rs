//! The replies of format level 8 that hold notes, under the names that they have in release 0.4.0. The live types
//! describe the fields.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::broker::link::inspect::{self, InspectedTopic};
use crate::broker::link::status::{self, LeaderReport, MirrorStatus};
use crate::broker::link::sync::{self, Subject};
use crate::metadata::link::{AddedOptions, LinkOptions, LinkedRole, LinkedSetting, Setting, Start};
use crate::metadata::reasons::NoteReason;
use crate::metadata::security::AclBinding;
use crate::types::{Offset, TimestampMs, TopicIdPartition};

/// The layout that level 8 has for the type `Live`. The conversions lose nothing.
pub trait Layout: Serialize + DeserializeOwned + Send {
    type Live: Serialize + DeserializeOwned + Send;

    fn write(live: Self::Live) -> Self;

    fn read(self) -> Self::Live;
}

impl<T: Layout> Layout for Option<T> {
    type Live = Option<T::Live>;

    fn write(live: Self::Live) -> Self {
        live.map(T::write)
    }

    fn read(self) -> Self::Live {
        self.map(T::read)
    }
}

impl<T: Layout> Layout for Vec<T> {
    type Live = Vec<T::Live>;

    fn write(live: Self::Live) -> Self {
        live.into_iter().map(T::write).collect()
    }

    fn read(self) -> Self::Live {
        self.into_iter().map(T::read).collect()
    }
}

#[derive(Serialize, Deserialize)]
struct Note {
    subject: Subject,
    text: String,
    is_problem: bool,
}

impl Layout for Note {
    type Live = sync::Note;

    fn write(sync::Note { subject, reason, is_problem }: Self::Live) -> Self {
        Self { subject, text: reason.to_string(), is_problem }
    }

    fn read(self) -> Self::Live {
        let Self { subject, text, is_problem } = self;
        sync::Note { subject, reason: NoteReason::of(&text), is_problem }
    }
}

#[derive(Serialize, Deserialize)]
pub struct SyncStatus {
    source_problem: Option<String>,
    notes: Vec<Note>,
    group_count: usize,
    offsets_read_ms: Option<TimestampMs>,
    offsets_held_by: Option<(String, String)>,
    source_ends: BTreeMap<TopicIdPartition, Offset>,
}

impl Layout for SyncStatus {
    type Live = sync::SyncStatus;

    fn write(live: Self::Live) -> Self {
        Self {
            source_problem: live.source_problem,
            notes: Layout::write(live.notes),
            group_count: live.group_count,
            offsets_read_ms: live.offsets_read_ms,
            offsets_held_by: live.offsets_held_by,
            source_ends: live.source_ends,
        }
    }

    fn read(self) -> Self::Live {
        sync::SyncStatus {
            source_problem: self.source_problem,
            notes: self.notes.read(),
            group_count: self.group_count,
            offsets_read_ms: self.offsets_read_ms,
            offsets_held_by: self.offsets_held_by,
            source_ends: self.source_ends,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct BrokerReport {
    led: BTreeMap<TopicIdPartition, LeaderReport>,
    sync: Option<SyncStatus>,
}

impl Layout for BrokerReport {
    type Live = status::BrokerReport;

    fn write(live: Self::Live) -> Self {
        Self { led: live.led, sync: Layout::write(live.sync) }
    }

    fn read(self) -> Self::Live {
        status::BrokerReport { led: self.led, sync: self.sync.read() }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Inspection {
    cluster_id: String,
    topics: Vec<InspectedTopic>,
    group_count: usize,
    acl_count: usize,
    notes: Vec<Note>,
    adopted: BTreeMap<String, Start>,
}

impl Layout for (Inspection, Vec<usize>) {
    type Live = inspect::Inspection;

    fn write(live: Self::Live) -> Self {
        let inspect::Inspection {
            cluster_id,
            topics,
            group_count,
            acl_count,
            notes,
            adopted,
            factors,
        } = live;
        let notes = Layout::write(notes);
        (Inspection { cluster_id, topics, group_count, acl_count, notes, adopted }, factors)
    }

    fn read(self) -> Self::Live {
        let (Inspection { cluster_id, topics, group_count, acl_count, notes, adopted }, factors) =
            self;
        let notes = notes.read();
        inspect::Inspection { cluster_id, topics, group_count, acl_count, notes, adopted, factors }
    }
}

#[derive(Serialize, Deserialize)]
pub struct LinkStatus {
    name: String,
    servers: String,
    security_protocol: String,
    source_cluster_id: String,
    options: LinkOptions,
    is_paused: bool,
    is_cut_over: bool,
    pending: Vec<String>,
    sync: Option<SyncStatus>,
    mirrors: Vec<MirrorStatus>,
    hidden_topics: usize,
    revoked_acls: Vec<AclBinding>,
}

#[derive(Serialize, Deserialize)]
pub struct AddedStatus {
    fenced: Vec<String>,
    deleted: Vec<String>,
    changed_settings: Vec<(Setting, LinkedSetting)>,
}

/// A link in the reply to version 2 of `DescribeLinks`.
pub type LinkV2 = (AddedOptions, AddedStatus, LinkStatus);
/// A link in the reply to version 3: `role.sync.enable`, the changed roles, and the rest.
pub type LinkV3 = (bool, Vec<(String, LinkedRole)>, LinkV2);

impl Layout for LinkV3 {
    type Live = status::LinkStatus;

    fn write(live: Self::Live) -> Self {
        let options = live.options.added.clone();
        let added = AddedStatus {
            fenced: live.fenced,
            deleted: live.deleted,
            changed_settings: live.changed_settings,
        };
        let link = LinkStatus {
            name: live.name,
            servers: live.servers,
            security_protocol: live.security_protocol,
            source_cluster_id: live.source_cluster_id,
            options: live.options,
            is_paused: live.is_paused,
            is_cut_over: live.is_cut_over,
            pending: live.pending,
            sync: Layout::write(live.sync),
            mirrors: live.mirrors,
            hidden_topics: live.hidden_topics,
            revoked_acls: live.revoked_acls,
        };
        (options.syncs_roles, live.changed_roles, (options, added, link))
    }

    fn read(self) -> Self::Live {
        let (syncs_roles, changed_roles, (options, added, link)) = self;
        status::LinkStatus {
            name: link.name,
            servers: link.servers,
            security_protocol: link.security_protocol,
            source_cluster_id: link.source_cluster_id,
            options: LinkOptions { added: AddedOptions { syncs_roles, ..options }, ..link.options },
            is_paused: link.is_paused,
            is_cut_over: link.is_cut_over,
            pending: link.pending,
            sync: link.sync.read(),
            mirrors: link.mirrors,
            hidden_topics: link.hidden_topics,
            revoked_acls: link.revoked_acls,
            fenced: added.fenced,
            deleted: added.deleted,
            changed_settings: added.changed_settings,
            changed_roles,
        }
    }
}
