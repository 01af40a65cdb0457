//! `ozone admin cert`: the certificates that SCM has issued.

use std::fmt::Write as _;

use clap::{Args, Subcommand};
use hdds_proto::hdds::NodeType;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use serde_json::{Map, Value, json};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::objects::{oid_registry, oid2abbrev, oid2sn};
use x509_parser::oid_registry::{OID_X509_SERIALNUMBER, Oid};
use x509_parser::pem::parse_x509_pem;
use x509_parser::public_key::PublicKey;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Name;

use super::scm::ScmOption;
use super::shapes::java_date;

/// `ozone admin cert`.
#[derive(Args, Debug)]
pub struct CertArgs {
    #[command(subcommand)]
    command: CertCommand,
}

#[derive(Subcommand, Debug)]
enum CertCommand {
    /// List certificates
    List(ListArgs),
    /// Remove expired certificates from SCM's database
    Clean(ScmOption),
    /// Show one certificate
    Info {
        /// Its serial number, in decimal
        #[arg(value_name = "serialId")]
        serial: String,
        #[command(flatten)]
        scm: ScmOption,
    },
}

#[derive(Args, Debug)]
struct ListArgs {
    /// Serial number at which the list begins
    #[arg(short, long, value_name = "startSerialId", default_value_t = 0)]
    start: u64,
    /// Maximum number of certificates
    #[arg(short, long, value_name = "count", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
    /// scm: only the certificates of SCMs; om or datanode: all certificates
    #[arg(short, long, value_name = "role", default_value = "datanode")]
    role: String,
    /// Has no effect, as in the Java tool
    #[arg(short = 't', long = "type", value_name = "type", hide = true)]
    _kind: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    scm: ScmOption,
}

/// Runs `ozone admin cert …`.
pub(crate) fn run(session: &Session, args: &CertArgs) -> Result<(), Failure> {
    match &args.command {
        CertCommand::List(args) => list(session, args),
        CertCommand::Clean(scm) => {
            let client = scm.security_client(session)?;
            let removed = async { client.remove_expired_certificates().await.map_err(failed) };
            let removed = session.block_on(removed)?;
            print_table(session, "List of removed expired certificates:", &removed)
        }
        CertCommand::Info { serial, scm } => {
            let client = scm.security_client(session)?;
            let pem = async { client.certificate_of(serial).await.map_err(failed) };
            let text = parsed(&session.block_on(pem)?, details).map_err(Failure::new)?;
            session.print(&format!("Certificate id: {serial}\n{text}"))
        }
    }
}

pub(super) fn failed(error: hdds_client::security::SecurityError) -> Failure {
    match error {
        hdds_client::security::SecurityError::Scm(error) => super::scm::failed(error),
        other => Failure::new(other.to_string()),
    }
}

fn list(session: &Session, args: &ListArgs) -> Result<(), Failure> {
    let role = match args.role.to_ascii_lowercase().as_str() {
        "om" => NodeType::Om,
        "scm" => NodeType::Scm,
        _ => NodeType::Datanode,
    };
    let (client, count) = (args.scm.security_client(session)?, args.count);
    let pems = async { client.list_certificates(role, args.start, count).await.map_err(failed) };
    let pems = session.block_on(pems)?;
    if pems.len() == count as usize {
        stderr_line!(
            "The certificate list could be longer than the batch size: {count}. Please use the \"-c\" option to see more \
             certificates."
        );
    }
    let title = format!("Certificate list:(BatchSize={count}, CertCount={})", pems.len());
    if args.json {
        stderr_line!("{title}");
        return session.print_json(&Value::Array(each(&pems, to_json)));
    }
    print_table(session, &title, &pems)
}

fn print_table(session: &Session, title: &str, pems: &[String]) -> Result<(), Failure> {
    session.print(title)?;
    if pems.is_empty() {
        return session.print("No certificates to list");
    }
    session.print(&row(["SerialNumber", "Valid From", "Expiry", "Subject", "Issuer"]))?;
    each(pems, to_row).iter().try_for_each(|line| session.print(line))
}

/// Formats the certificates, and reports those that are malformed.
fn each<T>(pems: &[String], format: fn(&X509Certificate<'_>) -> T) -> Vec<T> {
    let one = |pem: &String| parsed(pem, format).inspect_err(|error| stderr_line!("{error}")).ok();
    pems.iter().filter_map(one).collect()
}

/// Formats the first certificate of a chain.
fn parsed<T>(pem: &str, format: fn(&X509Certificate<'_>) -> T) -> Result<T, String> {
    let malformed = |error: &dyn std::fmt::Display| format!("Failed to parse certificate: {error}");
    let (_, pem) = parse_x509_pem(pem.as_bytes()).map_err(|error| malformed(&error))?;
    Ok(format(&pem.parse_x509().map_err(|error| malformed(&error))?))
}

fn row([serial, from, until, subject, issuer]: [&str; 5]) -> String {
    format!("{serial:<17} {from:<30} {until:<30} {subject:<110} {issuer:<110}")
}

fn to_row(certificate: &X509Certificate<'_>) -> String {
    row([
        &certificate.serial.to_string(),
        &date(certificate.validity.not_before),
        &date(certificate.validity.not_after),
        &name(&certificate.subject),
        &name(&certificate.issuer),
    ])
}

fn to_json(certificate: &X509Certificate<'_>) -> Value {
    let object = |name| -> Map<String, Value> {
        attributes(name).into_iter().map(|(key, value)| (key, value.into())).collect()
    };
    // The serial number of a company's root may not fit a JSON number.
    let serial = certificate.serial.to_string();
    json!({
        "serialNumber": serial.parse::<u64>().map_or_else(|_| Value::from(&*serial), Value::from),
        "validFrom": date(certificate.validity.not_before),
        "expiry": date(certificate.validity.not_after),
        "subjectDN": object(&certificate.subject),
        "issuerDN": object(&certificate.issuer),
    })
}

/// The fields under the labels of Bouncy Castle, with which the Java tool prints them.
fn details(certificate: &X509Certificate<'_>) -> String {
    let key = match certificate.public_key().parsed() {
        Ok(PublicKey::RSA(key)) => format!("RSA Public Key, {} bits", key.key_size()),
        _ => short_name(&certificate.public_key().algorithm.algorithm),
    };
    let signature = certificate.signature_value.data.iter().map(|byte| format!("{byte:02x}"));
    let mut text = format!("  [0]         Version: {}\n", certificate.version.0.saturating_add(1));
    for (label, value) in [
        ("SerialNumber", certificate.serial.to_string()),
        ("IssuerDN", name(&certificate.issuer)),
        ("Start Date", date(certificate.validity.not_before)),
        ("Final Date", date(certificate.validity.not_after)),
        ("SubjectDN", name(&certificate.subject)),
        ("Public Key", key),
        ("Signature Algorithm", short_name(&certificate.signature_algorithm.algorithm)),
        ("Signature", signature.collect()),
    ] {
        let _ = writeln!(text, "{label:>21}: {value}");
    }
    text.push_str("       Extensions: ");
    for extension in certificate.extensions() {
        let value = match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(it) => format!("BasicConstraints: isCa({})", it.ca),
            ParsedExtension::KeyUsage(usage) => format!("KeyUsage: {usage}"),
            ParsedExtension::SubjectAlternativeName(it) => {
                let names: Vec<_> = it.general_names.iter().map(alternative_name).collect();
                format!("SubjectAlternativeName: {}", names.join(", "))
            }
            _ => short_name(&extension.oid),
        };
        let _ = write!(text, "\n{:23}critical({}) {value}", "", extension.critical);
    }
    text
}

fn alternative_name(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(host) => format!("DNS:{host}"),
        GeneralName::IPAddress([a, b, c, d]) => format!("IP:{a}.{b}.{c}.{d}"),
        other => other.to_string(),
    }
}

fn short_name(oid: &Oid<'_>) -> String {
    oid2sn(oid, oid_registry()).map_or_else(|_| oid.to_id_string(), str::to_owned)
}

fn date(time: ASN1Time) -> String {
    java_date(time.timestamp().saturating_mul(1000))
}

fn name(name: &X509Name<'_>) -> String {
    let pairs = attributes(name).into_iter().map(|(key, value)| format!("{key}={value}"));
    pairs.collect::<Vec<_>>().join(",")
}

fn attributes(name: &X509Name<'_>) -> Vec<(String, String)> {
    let pairs = name.iter_attributes().map(|attribute| {
        let oid = attribute.attr_type();
        let key = match oid2abbrev(oid, oid_registry()) {
            _ if *oid == OID_X509_SERIALNUMBER => "SERIALNUMBER".to_owned(),
            Ok(abbreviation) => abbreviation.to_owned(),
            Err(_) => oid.to_id_string(),
        };
        (key, String::from_utf8_lossy(attribute.as_slice()).into_owned())
    });
    pairs.collect()
}
