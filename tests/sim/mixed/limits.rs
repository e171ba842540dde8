//! Sets and lifts limits on the model's topics. [`Driver::follow_metadata`] checks that no step breaks one.

use kontiki_control::controller::envelope::Request;
use kontiki_control::controller::topic_limits::ChangeLimits;
use kontiki_control::metadata::topic_limits::Limits;

use super::driver::Driver;
use super::note;

pub(super) const REFUSED: &str = "a limit refuses a step";

impl Driver<'_> {
    pub(super) async fn change_limits(&mut self) {
        if let Some(request) = self.limiter.as_mut().and_then(|it| it.draw(self.model)) {
            self.send_limits(request).await;
        }
    }

    /// Tries to lift every limit that the metadata shows. A request that timed out can set one later.
    pub(super) async fn lift_limits(&mut self) {
        for scope in Vec::from_iter(self.newest.rows::<Limits>().keys()) {
            self.send_limits(ChangeLimits::replacing(scope, Limits::default(), false)).await;
        }
    }

    async fn send_limits(&mut self, request: ChangeLimits) {
        note(format!("> {}", request.summary()));
        // The metadata tells whether it worked.
        let _ = self.cluster.administer(request.to_request()).await;
        self.follow_metadata();
    }
}
