//! The command line: nouns, then verbs.
//!
//! Every command takes `--output table|json`, shows an example in its help, and ends with a code that scripts can use:
//! 0 done, 1 refused, 2 wrong usage, 3 nobody reachable, 10 unhealthy. What a command was asked for goes to standard
//! output, everything else to standard error. All but `server`, `dev`, `check` and what looks into files (`log`,
//! `fsck`) are clients like any other.

mod acl;
mod apply;
mod backup;
mod broker;
mod client;
mod clone;
mod cluster;
mod config_check;
mod configs;
mod doctor;
mod drain;
mod explain;
mod fsck;
mod generate;
mod group;
mod link;
mod log;
mod log_dirs;
mod metadata;
mod operation;
mod partition;
mod password;
mod plan;
mod quorum;
mod quota;
mod role;
mod reset;
mod restore;
mod review;
mod schema;
mod server;
mod session;
mod tier;
mod topic;
mod trim;
mod txn;
mod umask;
mod upgrade;
mod user;
mod utc;

use std::process::ExitCode;
use std::sync::LazyLock;

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use kontiki_testbed::{chaos, check, dev};
use kontiki_tools::cli::{bench, block_on, connect, consume, error, escape, lifeline, output, pairs, produce};

use self::connect::Connect;
use crate::client::moment;
use crate::metadata::FORMAT_LEVEL_MAX;

/// Scripts take the second word of `kontiki --version` as the version.
static VERSION: LazyLock<String> =
    LazyLock::new(|| format!("{} (format level {FORMAT_LEVEL_MAX})", env!("CARGO_PKG_VERSION")));

/// A Kafka-compatible replicated log in one binary
#[derive(Debug, Parser)]
#[command(
    name = "kontiki",
    version = VERSION.as_str(),
    propagate_version = true,
    disable_help_subcommand = true,
    after_help = "Quick start:\n  kontiki dev\n  kontiki topic create greetings\n  echo hello | kontiki produce greetings\n  kontiki consume greetings --until-end\n\nExit codes: 0 success, 1 refused, 2 usage error, 3 no broker reachable, 10 unhealthy"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Server(server::ServerArgs),
    Config(config_check::ConfigArgs),
    Dev(dev::DevArgs),
    Topic(topic::TopicArgs),
    Produce(produce::ProduceArgs),
    Consume(consume::ConsumeArgs),
    Schema(schema::SchemaArgs),
    Partition(partition::PartitionArgs),
    Group(group::GroupArgs),
    Client(client::ClientArgs),
    Txn(txn::TxnArgs),
    Tier(tier::TierArgs),
    Quota(quota::QuotaArgs),
    User(user::UserArgs),
    Broker(broker::BrokerArgs),
    Quorum(quorum::QuorumArgs),
    Cluster(cluster::ClusterArgs),
    Operation(operation::OperationArgs),
    Metadata(metadata::MetadataArgs),
    Acl(acl::AclArgs),
    Role(role::RoleArgs),
    Apply(apply::ApplyArgs),
    Export(apply::export::ExportArgs),
    Explain(explain::ExplainArgs),
    Doctor(doctor::DoctorArgs),
    Link(link::LinkArgs),
    Mirror(link::mirror::MirrorArgs),
    Backup(backup::BackupArgs),
    Restore(restore::RestoreArgs),
    Bench(bench::BenchArgs),
    Chaos(chaos::ChaosArgs),
    Check(check::CheckArgs),
    Log(log::LogArgs),
    Fsck(fsck::FsckArgs),
    Completion(generate::CompletionArgs),
    Man(generate::ManArgs),
}

/// Parses the command line of this process, does what it says, and returns the code to exit with.
pub(crate) fn run() -> ExitCode {
    crate::security::sasl::gssapi::export_krb5_config();
    let matches = Cli::command().get_matches();
    let cli = Cli::from_arg_matches(&matches)
        .unwrap_or_else(|error| error.format(&mut Cli::command()).exit());
    // macOS allows 256 open files by default. The command that `dev` runs keeps the user's limit.
    if !matches!(cli.command, Command::Dev(_)) {
        let maximum = getrlimit(Resource::Nofile).maximum;
        let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    }
    let done = match cli.command {
        Command::Server(args) => server::run(args),
        Command::Config(args) => config_check::run(&args),
        Command::Dev(args) => dev::run(args, apply::read_for_dev),
        Command::Topic(args) => block_on(topic::run(args)),
        Command::Produce(args) => produce::run(args),
        Command::Consume(args) => consume::run(args),
        Command::Schema(args) => block_on(schema::run(args)),
        Command::Partition(args) => block_on(partition::run(args)),
        Command::Group(args) => block_on(group::run(args)),
        Command::Client(args) => block_on(client::run(args)),
        Command::Txn(args) => block_on(txn::run(args)),
        Command::Tier(args) => block_on(tier::run(args)),
        Command::Quota(args) => block_on(quota::run(args)),
        Command::User(args) => block_on(user::run(args)),
        Command::Broker(args) => block_on(broker::run(args)),
        Command::Quorum(args) => block_on(quorum::run(args)),
        Command::Cluster(args) => block_on(cluster::run(args)),
        Command::Operation(args) => block_on(operation::run(args)),
        Command::Metadata(args) => block_on(metadata::run(args)),
        Command::Acl(args) => block_on(acl::run(args)),
        Command::Role(args) => block_on(role::run(args)),
        Command::Apply(args) => block_on(apply::run(args)),
        Command::Export(args) => block_on(apply::export::run(args)),
        Command::Explain(args) => block_on(explain::run(args)),
        Command::Doctor(args) => block_on(doctor::run(args)),
        Command::Link(args) => block_on(link::run(args)),
        Command::Mirror(args) => block_on(link::mirror::run(args)),
        Command::Backup(args) => block_on(backup::run(args)),
        Command::Restore(args) => block_on(restore::run(args)),
        Command::Bench(args) => bench::run(&args),
        Command::Chaos(args) => block_on(chaos::run(args)),
        Command::Check(args) => check::run(&args),
        Command::Log(args) => log::run(args),
        Command::Fsck(args) => fsck::run(&args),
        Command::Completion(args) => generate::completion(&args),
        Command::Man(args) => generate::man(&args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.blaming_quorum_if(|| is_quorum_lost(&matches)).report(),
    }
}

/// Without a quorum, a command fails with a timeout or at a dead broker. Neither names the cause, so it is asked for.
fn is_quorum_lost(matches: &ArgMatches) -> bool {
    let Some(connect) = Connect::find(&Cli::command(), matches) else { return false };
    let mut is_lost = false;
    let asked = block_on(async {
        is_lost = Box::pin(connect.finds_no_controller()).await;
        Ok(())
    });
    asked.is_ok() && is_lost
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn connection_options_are_found_in_any_subcommand() {
        let timeout = |line: &str| {
            let matches = Cli::command().get_matches_from(line.split(' '));
            Connect::find(&Cli::command(), &matches).map(|it| it.timeout().as_secs())
        };
        assert_eq!(timeout("kontiki topic --timeout 7 create t"), Some(7));
        assert_eq!(timeout("kontiki topic create t --timeout 6"), Some(6));
        assert_eq!(timeout("kontiki backup create dir --timeout 8"), Some(8));
        assert_eq!(timeout("kontiki cluster upgrade finalize"), Some(30));
        for line in ["kontiki backup list dir", "kontiki dev", "kontiki chaos"] {
            assert_eq!(timeout(line), None, "{line}");
        }
    }

    #[test]
    fn every_command_shows_an_example() {
        fn check(command: &clap::Command, path: &str) {
            let path = format!("{path} {}", command.get_name());
            let is_leaf = command.get_subcommands().next().is_none();
            if is_leaf {
                let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
                assert!(help.contains("Example"), "`{}` --help has no example", path.trim());
            }
            command.get_subcommands().for_each(|command| check(command, &path));
        }
        check(&Cli::command(), "");
    }
}
