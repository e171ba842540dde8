//! `kontiki user`: SCRAM users and their passwords.

use clap::{Args, Subcommand, value_parser};

use super::connect::Connect;
use super::error::Failure;
use super::output::{columns, escape, table, warn};
use super::password::PasswordSource;
use super::session::Session;
use crate::metadata::security::ScramMechanism;
use crate::service::review::{Concern, Review, names};
use crate::service::user_edit::{NewPassword, UserView};

/// Manage SCRAM users and their passwords
#[derive(Debug, Args)]
pub(super) struct UserArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Debug, Subcommand)]
enum UserCommand {
    /// List the users
    #[command(after_help = "Example:\n  kontiki user list")]
    List,
    /// Show a user's principal and credentials, without secrets
    #[command(after_help = "Example:\n  kontiki user describe alice")]
    Describe {
        /// User name
        name: String,
    },
    /// Create a user
    #[command(
        after_help = "Examples:\n  kontiki user create alice\n  kontiki user create billing --password-file billing.txt"
    )]
    Create {
        /// User name, without `User:`
        #[arg(value_parser = parse_new_name)]
        name: String,
        #[command(flatten)]
        credential: CredentialArgs,
    },
    /// Change a user's password; open connections stay logged in
    #[command(after_help = "Example:\n  kontiki user set-password alice")]
    SetPassword {
        /// User name
        name: String,
        #[command(flatten)]
        credential: CredentialArgs,
    },
    /// Delete a user with its tokens and its places in roles, and close its connections; its ACLs and quotas stay
    #[command(after_help = "Example:\n  kontiki user delete alice")]
    Delete {
        /// User name
        name: String,
        /// Delete only the credential for SCRAM-SHA-256 or SCRAM-SHA-512
        #[arg(long, value_parser = parse_mechanism)]
        mechanism: Option<ScramMechanism>,
        /// Leave the name in its roles, for a user that is created again
        #[arg(long)]
        keep_roles: bool,
        /// Confirm deleting the credential that this command logs in with
        #[arg(long)]
        yes: bool,
        /// Show what the user has done lately, without deleting it
        #[arg(long)]
        dry_run: bool,
    },
    /// End a user's console logins; the user can log in again until the identity provider refuses it
    #[command(after_help = "Example:\n  kontiki user logout oidc:alice")]
    Logout {
        /// User name as the console shows it, without `User:`
        name: String,
        /// Count the logins, without ending them
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
struct CredentialArgs {
    #[command(flatten)]
    source: PasswordSource,
    /// SCRAM-SHA-256 or SCRAM-SHA-512 [default: both for a new user, else those that the user has]
    #[arg(long, value_parser = parse_mechanism)]
    mechanism: Option<ScramMechanism>,
    /// Rounds of password hashing, 4096 to 16384 [default: the current count, or 4096]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(4096..=16384))]
    iterations: Option<u32>,
}

impl CredentialArgs {
    fn read(&self) -> Result<NewPassword, Failure> {
        let password = self.source.read()?;
        Ok(NewPassword { password, mechanism: self.mechanism, iterations: self.iterations })
    }
}

fn parse_mechanism(text: &str) -> Result<ScramMechanism, &'static str> {
    ScramMechanism::from_name(&text.to_uppercase()).ok_or("expected SCRAM-SHA-256 or SCRAM-SHA-512")
}

fn parse_new_name(text: &str) -> Result<String, String> {
    names::new_user(text).mistake().map_or(Ok(text.to_owned()), |it| Err(it.to_owned()))
}

pub(super) async fn run(args: UserArgs) -> Result<(), Failure> {
    let (client, security) = args.connect.client_and_security().await?;
    let session = Session::over(&client, args.connect.output);
    let Session { service, context, output } = &session;
    match args.command {
        UserCommand::List => {
            session.warn_if_stale().await;
            let users = service.list_users(context).await?;
            let rows = || users.iter().map(|user| [user.name.clone(), mechanisms(user)]);
            output.print(&users, || table(["user", "mechanisms"], rows()))
        }
        UserCommand::Describe { name } => {
            session.warn_if_stale().await;
            let user = service.describe_user(context, &name).await?;
            output.print(&user, || {
                let fields = [("mechanism", "mechanism"), ("iterations", "iterations")];
                format!("{}\n\n{}", escape(&user.principal), columns(&user.credentials, fields))
            })
        }
        UserCommand::Create { name, credential } => {
            let user = service.create_user(context, &name, &credential.read()?).await?;
            warn(&user.warnings);
            output
                .print(&user, || format!("created user {} ({})", escape(&name), mechanisms(&user)))
        }
        UserCommand::SetPassword { name, credential } => {
            let user = service.set_password(context, &name, &credential.read()?).await?;
            warn(&user.warnings);
            output.print(&user, || format!("changed the password of user {}", escape(&name)))
        }
        UserCommand::Delete { name, mechanism, keep_roles, yes, dry_run } => {
            let login = security.scram_login();
            let review = Review::from_iter(
                service.review_user_deletion(context, &[&name], mechanism, login, keep_roles).await,
            );
            if let Some(risk) = review.first(&[Concern::Lockout]).filter(|_| !yes && !dry_run) {
                return Err(Failure::usage(format!(
                    "{}; repeat the command with --yes to confirm",
                    escape(risk)
                )));
            }
            let (mut user, verb) = match dry_run {
                true => {
                    (service.check_user_deletion(context, &name, mechanism).await?, "would delete")
                }
                false => {
                    (service.delete_user(context, &name, mechanism, keep_roles).await?, "deleted")
                }
            };
            user.warnings.splice(..0, review.texts());
            warn(&user.warnings);
            output.print(&user, || match mechanism.filter(|_| !user.credentials.is_empty()) {
                Some(only) => format!("{verb} the {only} credential of user {}", escape(&name)),
                None => format!("{verb} user {}", escape(&name)),
            })
        }
        UserCommand::Logout { name, dry_run } => {
            let logins = service.end_logins(context, &name, dry_run).await?;
            let (name, verb) = (escape(&name), if dry_run { "would end" } else { "ended" });
            output.print(&logins, || match logins.ended {
                0 => format!(
                    "user {name} has no console login; give the name as the console shows it"
                ),
                1 => format!("{verb} 1 console login of user {name}"),
                count => format!("{verb} {count} console logins of user {name}"),
            })
        }
    }
}

fn mechanisms(user: &UserView) -> String {
    user.credentials.iter().map(|it| it.mechanism).collect::<Vec<_>>().join(",")
}
