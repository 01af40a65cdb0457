//! `ozone debug ranger`: evaluates Ranger's policies from files, as an Ozone Manager would.

use std::io::{BufRead, Write};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use clap::{Args, Subcommand};
use ranger_policy::{Access, Engine, Policies, Request, Resource, Roles, Tags};
use serde::Deserialize;
use serde_json::json;

/// The subcommands of `ozone debug ranger`.
#[derive(Subcommand, Debug)]
pub enum RangerCommand {
    /// Print whether Ranger's policies allow one access, and why
    Check {
        #[command(flatten)]
        files: Files,
        #[command(flatten)]
        question: Question,
    },
    /// Evaluate each line of standard input, such as {"user": "ann", "access": "read", "path": "/v/b/k"}
    ///
    /// A line may also have groups, owner, address and time, as the options of `check`. Each answer is a line of JSON.
    Batch(Files),
}

/// The documents of one Ranger service.
#[derive(Args, Debug)]
pub struct Files {
    /// The policies: a cache file such as ozone_SERVICE.json, a download, or an export
    #[arg(value_name = "FILE")]
    policies: PathBuf,
    /// The roles (default: ozone_SERVICE_roles.json beside the policies)
    #[arg(long, value_name = "FILE")]
    roles: Option<PathBuf>,
    /// The tags (default: ozone_SERVICE_tag.json beside the policies)
    #[arg(long, value_name = "FILE")]
    tags: Option<PathBuf>,
}

/// One access to evaluate.
#[derive(Args, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Question {
    /// The short name of the user
    user: String,
    /// read, write, create, list, delete, read_acl or write_acl
    access: String,
    /// /VOLUME, /VOLUME/BUCKET or /VOLUME/BUCKET/KEY
    path: String,
    /// The user's groups
    #[arg(long, value_delimiter = ',')]
    #[serde(default)]
    groups: Vec<String>,
    /// The owner of the resource, whom {OWNER} in a policy stands for
    #[arg(long, value_name = "USER")]
    owner: Option<String>,
    /// The client's IP address
    #[arg(long)]
    address: Option<IpAddr>,
    /// The time of the access, in milliseconds since 1970 (default: now)
    #[arg(long, value_name = "MS")]
    time: Option<i64>,
}

/// Reads a document of Ranger, in whichever encoding an editor has saved it.
fn read_document<T>(
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, ranger_policy::ParseError>,
) -> anyhow::Result<T> {
    let read = || {
        anyhow::Ok(parse(
            ozone_config::decode_text(&std::fs::read(path)?)
                .map_err(anyhow::Error::msg)?
                .as_bytes(),
        )?)
    };
    read().with_context(|| format!("failed to read {}", path.display()))
}

impl Files {
    /// Names a file of policies. The roles and tags are then read from the files that the plugin has cached beside it.
    pub fn beside(policies: PathBuf) -> Self {
        Self { policies, roles: None, tags: None }
    }

    /// Compiles the documents.
    ///
    /// # Errors
    /// A file cannot be read or is malformed.
    pub fn engine(&self) -> anyhow::Result<Engine> {
        let find = |named: &Option<PathBuf>, suffix: &str| {
            let stem = self.policies.file_stem().unwrap_or_default().display();
            let cached = self.policies.with_file_name(format!("{stem}{suffix}.json"));
            named.clone().or(cached.exists().then_some(cached))
        };
        let mut engine = Engine::default();
        engine.policies = read_document(&self.policies, Policies::parse_export)?.into();
        if let Some(path) = find(&self.roles, "_roles") {
            engine.roles = read_document(&path, Roles::parse)?.into();
        }
        if let Some(path) = find(&self.tags, "_tag") {
            engine.tags =
                Some(read_document(&path, |json| Tags::parse(json, &engine.policies))?.into());
        }
        Ok(engine)
    }
}

impl Question {
    fn decide<'e>(&self, engine: &'e Engine) -> anyhow::Result<ranger_policy::Decision<'e>> {
        let access = Access::named(&self.access).with_context(|| {
            format!(
                "the access must be one of {}, got {}",
                Access::ALL.map(Access::name).join(", "),
                self.access
            )
        })?;
        let groups: Vec<Arc<str>> = self.groups.iter().map(|group| Arc::from(&**group)).collect();
        let now_ms = self.time.unwrap_or_else(|| ozone_daemon::now_ms().cast_signed());
        let mut request = Request::new(&self.user, access, Resource::of_path(&self.path), now_ms);
        (request.groups, request.owner, request.address) =
            (Some(&groups[..]), self.owner.as_deref(), self.address);
        Ok(engine.decide(&request))
    }
}

pub fn run(command: &RangerCommand, out: &mut dyn Write) -> anyhow::Result<()> {
    let (RangerCommand::Check { files, .. } | RangerCommand::Batch(files)) = command;
    let engine = files.engine()?;
    let warn = |text: String| ozone_cli::output::to_stderr(format_args!("Warning: {text}\n"));
    engine.unsupported().iter().for_each(|it| warn(format!("{it}, which is not supported")));
    if let roles @ [_, ..] = &engine.missing_roles()[..] {
        warn(format!(
            "the members of these roles are unknown without --roles: {}",
            roles.join(", ")
        ));
    }
    if engine.policies.uses_tags() && engine.tags.is_none() {
        warn("without --tags, every resource may have every tag".to_owned());
    }
    if let RangerCommand::Check { question, .. } = command {
        let ground = question.decide(&engine)?.ground;
        return Ok(writeln!(
            out,
            "{}: {ground}",
            if ground.allows() { "allowed" } else { "denied" }
        )?);
    }
    for (number, line) in (1..).zip(std::io::stdin().lock().lines()) {
        let line = line?;
        let line = line.trim_start_matches('\u{feff}').trim();
        if line.is_empty() {
            continue;
        }
        let decide = || serde_json::from_str::<Question>(line)?.decide(&engine);
        let decision = decide().with_context(|| format!("line {number}"))?;
        let answer = json!({
            "allowed": decision.ground.allows(),
            "policy": decision.ground.policy().map_or(-1, |policy| policy.id),
            "zone": decision.zone,
            "audited": decision.is_audited,
        });
        writeln!(out, "{answer}")?;
    }
    Ok(())
}
