//! Partition replication: leader and follower roles, the ISR, the high watermark and truncation.

internals!(kontiki_control::replication);
pub use kontiki_control::replication::{
    Applied, Context, Effects, FetchRefusal, Follower, FollowerFetch, FollowerRefusal, IsrState,
    Leader, LogEnds, Remote, Replica, Reset, Role, RoleChange, Session, Settings, SubscribeRefusal,
    Timing, check_fetch, check_leader_epoch,
};
