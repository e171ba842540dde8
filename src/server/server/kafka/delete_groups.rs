//! DeleteGroups: groups without members are forgotten, with their offsets.

use super::dispatch::{Call, Reply};
use super::view::name_once;
use crate::protocol::kafka::{DeleteGroupsRequest, DeleteGroupsResponse, DeletedGroup, Text};

pub(super) async fn handle(
    call: Call,
    mut request: DeleteGroupsRequest,
) -> Reply<DeleteGroupsResponse> {
    name_once(&mut request.groups_names, Text::as_str);
    let delete = |id: Text| (id.clone(), call.service().delete_group(&call.context, id));
    let asked: Vec<_> = request.groups_names.into_iter().map(delete).collect();
    let mut results = Vec::with_capacity(asked.len());
    for (group_id, answer) in asked {
        let code = answer.await.and_then(|result| result).err();
        results.push(DeletedGroup {
            error_code: code.map_or(0, |code| code.code()),
            error_message: None,
            group_id,
        });
    }
    DeleteGroupsResponse { results, ..Default::default() }.into()
}
