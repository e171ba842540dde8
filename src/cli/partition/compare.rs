//! `kontiki partition compare`.

use clap::Args;

use crate::cli::error::Failure;
use crate::cli::output::{Progress, nodes, table};
use crate::cli::session::Session;
use crate::cluster::compare::Comparison;

#[derive(Debug, Args)]
pub(super) struct CompareArgs {
    /// Topic name
    topic: String,
    /// Partition number [default: all]
    partition: Option<i32>,
}

pub(super) async fn run(session: &Session, args: CompareArgs) -> Result<(), Failure> {
    let Session { service, context, output } = session;
    let progress = Progress::start(None, "bytes");
    let on_bytes = move |bytes| progress.advance(bytes);
    let compared = service.compare_replicas(context, &args.topic, args.partition, on_bytes).await?;
    let heading = ["partition", "replicas", "from", "to", "bytes", "verdict"];
    output.print(&compared, || table(heading, compared.iter().map(to_row)))?;
    if compared.iter().all(|partition| partition.equal) {
        Ok(())
    } else {
        Err(Failure::unhealthy())
    }
}

fn to_row(compared: &Comparison) -> [String; 6] {
    let problems: Vec<String> = compared.problems.iter().map(ToString::to_string).collect();
    [
        compared.partition.to_string(),
        nodes(&compared.replicas),
        compared.start_offset.to_string(),
        compared.end_offset.to_string(),
        compared.size.to_string(),
        if compared.equal { "equal".to_owned() } else { problems.join("; ") },
    ]
}
