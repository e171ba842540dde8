//! What one operation on a group has at hand, and what comes out of it.

use crate::coordinator::group::{GroupConfig, GroupShard, Late};
use crate::coordinator::{Changes, Context, Ticket};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{JoinGroupResponse, SyncGroupResponse, Text};

#[derive(Debug)]
pub(in crate::coordinator::group) struct Turn<'a> {
    pub(in crate::coordinator::group) group: &'a str,
    pub(in crate::coordinator::group) config: &'a GroupConfig,
    pub(in crate::coordinator::group) context: &'a Context<'a>,
    pub(in crate::coordinator::group) changes: Changes<GroupShard>,
}

impl<'a> Turn<'a> {
    pub(in crate::coordinator::group) fn new(
        group: &'a str,
        config: &'a GroupConfig,
        context: &'a Context<'a>,
    ) -> Self {
        Self { group, config, context, changes: Changes::none() }
    }

    pub(in crate::coordinator::group) fn joined(
        &mut self,
        ticket: Ticket,
        response: JoinGroupResponse,
    ) {
        self.changes.late.push((ticket, Late::Joined(response)));
    }

    pub(in crate::coordinator::group) fn refuse_join(
        &mut self,
        ticket: Ticket,
        member_id: Text,
        code: ErrorCode,
    ) {
        let protocol_name = Some(Text::default());
        let error_code = code.code();
        let response =
            JoinGroupResponse { error_code, member_id, protocol_name, ..Default::default() };
        self.joined(ticket, response);
    }

    pub(in crate::coordinator::group) fn synced(
        &mut self,
        ticket: Ticket,
        response: SyncGroupResponse,
    ) {
        self.changes.late.push((ticket, Late::Synced(response)));
    }

    pub(in crate::coordinator::group) fn refuse_sync(&mut self, ticket: Ticket, code: ErrorCode) {
        self.synced(ticket, SyncGroupResponse { error_code: code.code(), ..Default::default() });
    }
}
