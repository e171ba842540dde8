//! Versions 1 and 2 of [`ChangeLink`], in which format level 8 sends a change that keeps the link's [`AddedOptions`].
//!
//! Invariant: release 0.4.0 never gets such a change in version 3, because it would turn off `role.sync.enable`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{ChangeLink, LinkChange};
use crate::metadata::link::{AddedOptions, LinkedSetting, Setting, Start};
use crate::protocol::envelope::{Error, Message, Schema, Sealed};

pub(in crate::controller) const V1: Schema = Schema { version: 1, level: 6, ..ChangeLink::SCHEMA };
pub(in crate::controller) const V2: Schema = Schema { version: 2, level: 7, ..ChangeLink::SCHEMA };

#[derive(Serialize, Deserialize)]
pub(super) struct ChangeLinkV1 {
    name: String,
    change: LinkChange,
    dry_run: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ChangeLinkV2 {
    first: ChangeLinkV1,
    options: Option<AddedOptions>,
    starts: BTreeMap<String, Start>,
    truncates: BTreeSet<String>,
    copies: Vec<(Setting, LinkedSetting)>,
}

pub(super) fn read(older: &Sealed) -> Result<ChangeLink, Error> {
    let live = |it: ChangeLinkV1| ChangeLink::new(&it.name, it.change, it.dry_run);
    if older.version() <= V1.version {
        return older.open_under(V1).map(live);
    }
    let ChangeLinkV2 { first, options, starts, truncates, copies } = older.open_under(V2)?;
    match options {
        // Only releases before 0.4.0 send options here, and they cannot say whether the link copies roles.
        Some(_) => Err(Error::RetiredVersion { name: V2.name, version: V2.version }),
        None => Ok(ChangeLink { starts, truncates, copies, ..live(first) }),
    }
}

/// `request` in an older version, if it is a [`ChangeLink`] that needs one.
pub(in crate::controller) fn write(request: &Sealed) -> Option<Sealed> {
    let ChangeLink {
        name, change, dry_run, added_options: None, starts, truncates, copies, ..
    } = request.open_under(ChangeLink::SCHEMA).ok()?
    else {
        return None;
    };
    let first = ChangeLinkV1 { name, change, dry_run };
    Some(match starts.is_empty() && truncates.is_empty() && copies.is_empty() {
        true => Sealed::under(V1, &first),
        false => {
            Sealed::under(V2, &ChangeLinkV2 { first, options: None, starts, truncates, copies })
        }
    })
}

/// `reply` in the version of `request`, which [`write`] may have sent in an older one.
pub(in crate::controller) fn read_reply(request: &Sealed, reply: Sealed) -> Sealed {
    match [request.number(), reply.number()] == [ChangeLink::SCHEMA.number; 2] {
        true => Sealed::under(Schema { version: request.version(), ..ChangeLink::SCHEMA }, &()),
        false => reply,
    }
}
