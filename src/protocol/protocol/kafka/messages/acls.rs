//! Keys 29 to 31: who may do what.

use super::super::message::message;
use super::super::text::Text;

message! {
    pub struct DescribeAclsRequest {
        [0..] resource_type_filter: i8,
        [0..] resource_name_filter: Option<Text>,
        [1..] pattern_type_filter: i8 = LITERAL,
        [0..] principal_filter: Option<Text>,
        [0..] host_filter: Option<Text>,
        [0..] operation: i8,
        [0..] permission_type: i8,
    }

    pub struct DescribeAclsResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] resources: Vec<DescribedAcls>,
    }

    pub struct DescribedAcls {
        [0..] resource_type: i8,
        [0..] resource_name: Text,
        [1..] pattern_type: i8 = LITERAL,
        [0..] acls: Vec<DescribedAcl>,
    }

    pub struct DescribedAcl {
        [0..] principal: Text,
        [0..] host: Text,
        [0..] operation: i8,
        [0..] permission_type: i8,
    }

    pub struct CreateAclsRequest {
        [0..] creations: Vec<AclCreation>,
    }

    pub struct AclCreation {
        [0..] resource_type: i8,
        [0..] resource_name: Text,
        [1..] resource_pattern_type: i8 = LITERAL,
        [0..] principal: Text,
        [0..] host: Text,
        [0..] operation: i8,
        [0..] permission_type: i8,
    }

    pub struct CreateAclsResponse {
        [0..] throttle_time_ms: i32,
        [0..] results: Vec<AclCreationResult>,
    }

    pub struct AclCreationResult {
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }

    pub struct DeleteAclsRequest {
        /// They have the same fields.
        [0..] filters: Vec<DescribeAclsRequest>,
    }

    pub struct DeleteAclsResponse {
        [0..] throttle_time_ms: i32,
        [0..] filter_results: Vec<DeleteAclsResult>,
    }

    pub struct DeleteAclsResult {
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] matching_acls: Vec<DeletedAcl>,
    }

    pub struct DeletedAcl {
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] resource_type: i8,
        [0..] resource_name: Text,
        [1..] pattern_type: i8 = LITERAL,
        [0..] principal: Text,
        [0..] host: Text,
        [0..] operation: i8,
        [0..] permission_type: i8,
    }
}

/// The pattern is a name.
const LITERAL: i8 = 3;
