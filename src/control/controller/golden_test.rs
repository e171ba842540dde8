//! Golden bytes of the controller's requests and replies.

use super::{ControllerCall, ControllerReply, Refusal};
use crate::codec::testing::Golden;

#[test]
fn controller_calls_match_their_golden_bytes() {
    Golden::new("controller")
        .with::<ControllerCall>("ControllerCall")
        .with::<Result<ControllerReply, Refusal>>("ControllerReply")
        .with::<super::reasons::Reasons>("Reasons")
        .check();
}
