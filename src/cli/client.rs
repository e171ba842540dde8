//! `kontiki client`.

use clap::{Args, Subcommand, ValueEnum};

use super::connect::Connect;
use super::error::Failure;
use super::output::{escape, nodes, say, table, warn};
use super::session::Session;
use super::utc::ago;
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::service::usage::clients::{ClientError, ClientFilter, ClientOrder, ClientView, Counter};
use crate::types::units::{Size, Span};

/// The most clients in a table, unless `--limit` says otherwise.
const ROWS_DEFAULT: usize = 50;
/// The most characters of a client's own text in a column of the list.
const CELL_MAX: usize = 40;

/// Show who is using the cluster
#[derive(Debug, Args)]
pub(super) struct ClientArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: ClientCommand,
}

#[derive(Debug, Subcommand)]
enum ClientCommand {
    /// List the clients of the last day, with their rates in the last minute
    #[command(
        after_help = "Examples:\n  kontiki client list --sort new-producers\n  kontiki client list --topic orders --user billing"
    )]
    List {
        /// The rate to sort by
        #[arg(long, value_enum, default_value_t = Sort::Bytes)]
        sort: Sort,
        /// Only the clients of this topic, with their bytes in it
        #[arg(long)]
        topic: Option<String>,
        /// Only the clients of this user
        #[arg(long)]
        user: Option<String>,
        /// Show at most this many clients [default: 50 in a table, all in JSON]
        #[arg(long, value_name = "COUNT")]
        limit: Option<usize>,
    },
    /// Show the topics, groups, protocol versions and last error of clients
    #[command(after_help = "Example:\n  kontiki client describe billing")]
    Describe {
        /// A user, a client id or an IP address
        name: String,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Sort {
    Bytes,
    BytesIn,
    BytesOut,
    Requests,
    Errors,
    NewProducers,
    NewConnections,
}

impl From<Sort> for ClientOrder {
    fn from(sort: Sort) -> Self {
        match sort {
            Sort::Bytes => Self::Bytes,
            Sort::BytesIn => Self::BytesIn,
            Sort::BytesOut => Self::BytesOut,
            Sort::Requests => Self::Requests,
            Sort::Errors => Self::Errors,
            Sort::NewProducers => Self::NewProducers,
            Sort::NewConnections => Self::NewConnections,
        }
    }
}

pub(super) async fn run(args: ClientArgs) -> Result<(), Failure> {
    let Session { service, context, output } = &Session::open(&args.connect).await?;
    match args.command {
        ClientCommand::List { sort, topic, user, limit } => {
            let filter = ClientFilter { topic, user, name: None, sort: sort.into() };
            let mut listing = service.list_clients(context, &filter).await?;
            warn(&listing.unknown);
            let total = listing.clients.len();
            listing.clients.truncate(limit.unwrap_or(total));
            output.print(&listing, || {
                let shown = &listing.clients[..limit.unwrap_or(ROWS_DEFAULT).min(total)];
                if shown.len() < total {
                    say(format_args!(
                        "showing {} of {total} clients; --limit shows more",
                        shown.len()
                    ));
                }
                let heading = [
                    "principal",
                    "client id",
                    "address",
                    "software",
                    "open",
                    "in",
                    "out",
                    "requests",
                    "errors",
                    "new producers",
                    "new connections",
                    "",
                ];
                table(heading, shown.iter().map(row))
            })
        }
        ClientCommand::Describe { name } => {
            let filter = ClientFilter { name: Some(name.clone()), ..ClientFilter::default() };
            let listing = service.list_clients(context, &filter).await?;
            warn(&listing.unknown);
            if listing.clients.is_empty() {
                let message = format!(
                    "no client of the last day has the user, client id or address {name:?}"
                );
                return Err(crate::client::Error::from(Refusal::new(
                    ErrorCode::ResourceNotFound,
                    message,
                ))
                .into());
            }
            output.print(&listing, || {
                Vec::from_iter(listing.clients.iter().map(description)).join("\n\n")
            })
        }
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
fn byte_rate(counter: Counter) -> String {
    format!("{}/s", Size((counter.per_second.ceil() as i64).unsigned_abs()))
}

/// Rare events are shown per minute, so that they do not round to zero.
fn rate(Counter { per_second, .. }: Counter) -> String {
    match per_second {
        ..=0.0 => "0".to_owned(),
        ..1.0 => format!("{:.0}/min", (per_second * 60.0).max(1.0)),
        _ => format!("{per_second:.0}/s"),
    }
}

fn cell(text: &str) -> String {
    match text.char_indices().nth(CELL_MAX) {
        _ if text.is_empty() => "-".to_owned(),
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

fn software(client: &ClientView) -> String {
    format!("{} {}", client.software, client.software_version).trim_end().to_owned()
}

fn error_text(ClientError { request, version, error, .. }: &ClientError) -> String {
    format!("{request}{}: {error}", version.map(|it| format!(" v{it}")).unwrap_or_default())
}

fn row(client: &ClientView) -> [String; 12] {
    let throttled = (client.throttled_ms.per_second > 0.0).then(|| "throttled".to_owned());
    let is_failing =
        client.errors.per_second > 0.0 || client.errors.total >= client.new_connections.total;
    let error = client.last_error.as_ref().filter(|_| is_failing).map(error_text);
    [
        cell(&client.principal),
        cell(&client.client_id),
        cell(&client.address),
        cell(&software(client)),
        client.connections.to_string(),
        byte_rate(client.bytes_in),
        byte_rate(client.bytes_out),
        rate(client.requests),
        rate(client.errors),
        rate(client.new_producers),
        rate(client.new_connections),
        Vec::from_iter(throttled.into_iter().chain(error)).join(", "),
    ]
}

fn description(client: &ClientView) -> String {
    let counted = |it: Counter| format!("{} ({} in all)", rate(it), it.total);
    let bytes = |it: Counter| format!("{} ({} in all)", byte_rate(it), Size(it.total));
    let latest = (client.latest_client_id != client.client_id)
        .then(|| format!(" (such as {})", client.latest_client_id));
    let versions =
        [("Produce", client.oldest_produce_version), ("Fetch", client.oldest_fetch_version)];
    let versions = versions
        .iter()
        .filter_map(|(request, version)| Some(format!("{request} v{}", (*version)?)));
    let acks = client.acks.iter().map(|it| if *it < 0 { "all".to_owned() } else { it.to_string() });
    let throttled = Some(client.throttled_ms.total).filter(|it| *it > 0);
    let facts = [
        ("principal", client.principal.to_string()),
        ("client id", format!("{}{}", client.client_id, latest.unwrap_or_default())),
        ("address", client.address.clone()),
        ("listener", client.listener.clone()),
        ("software", software(client)),
        (
            "last seen",
            format!("{}, by broker {}", ago(client.last_seen_ms), nodes(&client.brokers)),
        ),
        (
            "connections",
            format!("{} open; new: {}", client.connections, counted(client.new_connections)),
        ),
        ("in", bytes(client.bytes_in)),
        ("out", bytes(client.bytes_out)),
        ("requests", counted(client.requests)),
        ("errors", counted(client.errors)),
        (
            "last error",
            client
                .last_error
                .iter()
                .map(|it| format!("{}, {}", error_text(it), ago(it.time_ms)))
                .collect(),
        ),
        (
            "throttled",
            throttled.iter().map(|it| format!("{} in all", Span(it.cast_signed()))).collect(),
        ),
        ("new producers", counted(client.new_producers)),
        ("acks", Vec::from_iter(acks).join(", ")),
        ("oldest version", Vec::from_iter(versions).join(", ")),
        ("groups", client.groups.join(", ")),
        ("transactions", client.transactional_ids.join(", ")),
    ];
    let known = facts.iter().filter(|it| !it.1.is_empty());
    let mut sections = vec![
        Vec::from_iter(known.map(|(name, value)| format!("{name:16}{}", escape(value)))).join("\n"),
    ];
    let when = |at_ms: Option<i64>| at_ms.map_or_else(|| "-".to_owned(), ago);
    let topics = client.topics.iter().map(|it| {
        [
            it.name.to_string(),
            byte_rate(it.bytes_in),
            byte_rate(it.bytes_out),
            when(it.last_write_ms),
            when(it.last_read_ms),
        ]
    });
    sections.extend(
        (!client.topics.is_empty())
            .then(|| table(["topic", "in", "out", "last write", "last read"], topics)),
    );
    sections.extend(
        client.has_more_topics.then(|| "a broker had no room to count further topics".to_owned()),
    );
    sections.join("\n\n")
}
