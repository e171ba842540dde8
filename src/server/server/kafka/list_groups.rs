//! ListGroups: the groups that this broker coordinates. Clients ask every broker.

use super::dispatch::{Call, Reply};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{ListGroupsRequest, ListGroupsResponse, ListedGroup};

pub(super) async fn handle(call: Call, request: ListGroupsRequest) -> Reply<ListGroupsResponse> {
    let mut response = all(call.service().list_groups(&call.context, &request).await);
    // Kafka writes the types in lower case. Kontiki's released clients expect a capital letter.
    if call.context.client_id().is_none_or(|id| id.as_str() != "kontiki") {
        for group in &mut response.groups {
            group.group_type = group.group_type.to_ascii_lowercase().into();
        }
    }
    response.into()
}

fn all(answers: Vec<Result<Vec<ListedGroup>, ErrorCode>>) -> ListGroupsResponse {
    let mut response = ListGroupsResponse::default();
    for answer in answers {
        match answer {
            Ok(groups) => response.groups.extend(groups),
            // They have moved since, and whoever has them now is asked too.
            Err(ErrorCode::NotCoordinator) => {}
            Err(code) => response.error_code = code.code(),
        }
    }
    if response.error_code != 0 {
        // Some of them would look like all of them.
        response.groups.clear();
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_that_have_just_moved_are_left_to_their_new_coordinator() {
        let here = || Ok(vec![ListedGroup { group_id: "g".into(), ..Default::default() }]);
        let of = |code| all(vec![here(), Err(code), here()]);
        let moved = of(ErrorCode::NotCoordinator);
        assert_eq!((moved.error_code, moved.groups.len()), (0, 2));
        let loading = of(ErrorCode::CoordinatorLoadInProgress);
        let expected = ErrorCode::CoordinatorLoadInProgress.code();
        assert_eq!((loading.error_code, loading.groups.len()), (expected, 0));
    }
}
