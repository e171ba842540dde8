//! How full the disks of brokers are.

use futures_util::future::join;

use super::survey::Survey;
use crate::ClusterService;
use crate::service::RequestContext;
use crate::service::content_calls::ReportDisks;
use crate::service::inventory::DiskUse;
use crate::types::NodeId;

impl ClusterService {
    /// Fills in the disk use of each broker. Its growth names topics, so it is added only for the caller in `context`.
    pub async fn add_disk_use(
        &self,
        context: Option<&RequestContext>,
        brokers: Vec<(NodeId, &mut Option<DiskUse>)>,
    ) {
        let mut survey = Survey::start(self).await;
        survey.limit_to(&Vec::from_iter(brokers.iter().map(|(id, _)| *id)));
        let mut second = survey.clone();
        let growth = async { Some(self.disk_growth(context?, &mut second).await) };
        let (reports, mut growth) = join(survey.ask(ReportDisks), growth).await;
        for (id, disk) in brokers {
            let report = reports.get(&id);
            *disk = Some(DiskUse {
                log_bytes: report.map(|it| it.log_bytes),
                free_bytes: report.map(|it| it.free_bytes),
                total_bytes: report.map(|it| it.total_bytes),
                unknown: report.is_none().then(|| survey.problem_of(id)),
                growth: growth.as_mut().and_then(|it| it.remove(&id)),
            });
        }
    }
}
