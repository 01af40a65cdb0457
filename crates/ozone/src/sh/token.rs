//! `ozone sh token`: delegation tokens.

use std::path::{Path, PathBuf};

use chrono::{DateTime, SecondsFormat, Utc};
use clap::{Args, Subcommand};
use ozone_cli::address::Address;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_client::delegation::{self, Token, read_tokens};
use ozone_client::user;

use super::Session;

/// `ozone sh token`.
#[derive(Args, Debug)]
pub struct TokenArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: TokenCommand,
}

/// Verbs of `ozone sh token`.
#[derive(Subcommand, Debug)]
pub enum TokenCommand {
    /// Get a delegation token for the current user
    Get(GetArgs),
    /// Cancel a delegation token
    Cancel(FileArgs),
    /// Renew a delegation token; only its renewer may
    Renew(FileArgs),
    /// Print a delegation token
    Print(FileArgs),
}

/// Options of `get`.
#[derive(Args, Debug)]
pub struct GetArgs {
    /// Address of the cluster, e.g. o3://SERVICE/ (default: from the configuration)
    #[arg(value_name = "uri")]
    uri: Option<String>,
    /// User who may renew the token (default: the current user)
    #[arg(short, long, value_name = "renewer")]
    renewer: Option<String>,
    #[command(flatten)]
    file: FileArgs,
}

/// The file that keeps the token.
#[derive(Args, Debug)]
pub struct FileArgs {
    /// Token file, for use in HADOOP_TOKEN_FILE_LOCATION
    #[arg(short, long = "token", value_name = "tokenFile")]
    token: PathBuf,
}

/// Runs `ozone sh token …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: TokenCommand) -> Result<(), Failure> {
    match command {
        TokenCommand::Get(args) => get(session, &args),
        TokenCommand::Print(args) => {
            let Some(token) = load(&args.token)? else { return Ok(()) };
            session.print(&text(&token))
        }
        TokenCommand::Renew(args) => {
            let Some(token) = held(session, "renew", &args.token)? else { return Ok(()) };
            let client = session.client_of(&of(session, &token)?)?;
            let until =
                session.block_on(async { Ok(client.renew_delegation_token(&token).await?) })?;
            session.print(&format!("Token renewed successfully, expiry time: {}.", instant(until)))
        }
        TokenCommand::Cancel(args) => {
            let Some(token) = held(session, "cancel", &args.token)? else { return Ok(()) };
            let client = session.client_of(&of(session, &token)?)?;
            session.block_on(async { Ok(client.cancel_delegation_token(&token).await?) })?;
            session.print("Token canceled successfully.")
        }
    }
}

fn get(session: &Session, args: &GetArgs) -> Result<(), Failure> {
    let address = Address::parse(args.uri.as_deref().unwrap_or_default()).map_err(Failure::new)?;
    if !is_secure(session, "get")? {
        return Ok(());
    }
    let client = session.client(&address)?;
    let renewer = match args.renewer.clone().filter(|renewer| !renewer.is_empty()) {
        Some(renewer) => renewer,
        None => user::of(&session.conf)?,
    };
    let token = session.block_on(async { Ok(client.get_delegation_token(&renewer).await?) })?;
    let token = token.ok_or_else(|| {
        Failure::new(
            "Error: Get delegation token operation failed. Check OzoneManager logs for more details."
                .to_owned(),
        )
    })?;
    session.print(&format!("Successfully get token for service {}", token.service))?;
    session.print(&text(&token))?;
    let path = &args.file.token;
    token.save(path).map_err(|error| Failure::new(format!("{}: {error}", path.display())))?;
    session.print(&format!("Token persisted to {} successfully!", path.display()))
}

fn is_secure(session: &Session, verb: &str) -> Result<bool, Failure> {
    let is_secure = session.conf.boolean("ozone.security.enabled", false)?;
    if !is_secure {
        // Told, but no failure.
        stderr_line!(
            "Error: 'ozone sh token {verb}' operation works only when security is enabled. To enable \
             security set ozone.security.enabled to true."
        );
    }
    Ok(is_secure)
}

/// The token in the file of a secure cluster's command.
fn held(session: &Session, verb: &str, path: &Path) -> Result<Option<Token>, Failure> {
    if is_secure(session, verb)? { load(path) } else { Ok(None) }
}

/// Returns the first Ozone token in a token file. A missing file is reported on stderr but is not
/// an error.
fn load(path: &Path) -> Result<Option<Token>, Failure> {
    if !path.exists() {
        stderr_line!(
            "Error: token operation failed as token file: {} containing encoded token doesn't exist.",
            path.display()
        );
        return Ok(None);
    }
    let failed = |what: String| Failure::new(format!("{}: {what}", path.display()));
    let found = read_tokens(path).map_err(|error| failed(error.to_string()))?;
    let token = found.into_iter().find(|token| token.kind == delegation::KIND);
    token.map(Some).ok_or_else(|| failed("the file contains no Ozone delegation token".to_owned()))
}

fn of(session: &Session, token: &Token) -> Result<ozone_client::OmAddress, Failure> {
    Ok(delegation::address_of(token, &session.conf.list("ozone.om.service.ids")?))
}

/// As Java prints a time.
fn instant(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(DateTime::<Utc>::from_timestamp_millis);
    time.map(|time| time.to_rfc3339_opts(SecondsFormat::AutoSi, true)).unwrap_or_default()
}

/// As Java prints a token.
#[expect(deprecated, reason = "Java still prints the service")]
fn text(token: &Token) -> String {
    let begin = format!("Kind: {}, Service: {}, Ident: ", token.kind, token.service);
    let Some(known) = delegation::describe(token) else {
        let bytes: Vec<String> =
            token.identifier.iter().map(|byte| format!("{byte:02x}")).collect();
        return begin + &bytes.join(" ");
    };
    let or_null = |text: Option<&String>| text.map_or_else(|| "null".to_owned(), String::clone);
    format!(
        "{begin}({} owner={}, renewer={}, realUser={}, issueDate={}, maxDate={}, sequenceNumber={}, \
         masterKeyId={}, strToSign={}, signature={}, awsAccessKeyId={}, omServiceId={}, \
         omCertSerialId={}, secretKeyId={})",
        delegation::KIND,
        known.owner(),
        known.renewer(),
        known.real_user(),
        instant(known.issue_date()),
        instant(known.max_date()),
        known.sequence_number(),
        known.master_key_id(),
        or_null(known.str_to_sign.as_ref()),
        or_null(known.signature.as_ref()),
        or_null(known.access_key_id.as_ref()),
        or_null(known.om_service_id.as_ref()),
        or_null(known.om_cert_serial_id.as_ref()),
        or_null(known.secret_key_id.as_ref()),
    )
}
