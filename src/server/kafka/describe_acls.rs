//! DescribeAcls: nothing is forbidden to anybody, and there is nobody to ask.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use crate::protocol::kafka::{DescribeAclsRequest, DescribeAclsResponse};
use crate::service::AclOperation::Describe;

pub(super) async fn handle(call: Call, _: DescribeAclsRequest) -> Reply<DescribeAclsResponse> {
    let (error_code, error_message) =
        outcome_of(&call.service().refuse_acls(&call.context, Describe));
    DescribeAclsResponse { error_code, error_message, ..Default::default() }.into()
}
