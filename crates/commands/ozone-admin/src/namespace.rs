//! `ozone admin namespace`: sizes and counts, from the Ozone Manager.

use std::cmp::Reverse;

use clap::{Args, Subcommand};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_client::OzoneClient;
use ozone_client::usage::{CHILDREN_MAX, Child, PathKind, Usage, UsageError, UsageQuery};

use super::Service;

/// `ozone admin namespace`.
#[derive(Args, Debug)]
pub struct NamespaceArgs {
    #[command(subcommand)]
    command: NamespaceCommand,
}

#[derive(Subcommand, Debug)]
enum NamespaceCommand {
    /// Show the type of a path, and count the volumes, buckets, directories and keys below it
    Summary(Target),
    /// Show the size of a path and of its children, largest first
    Du(DuArgs),
    /// Show the space quota of a volume or bucket, or for / the cluster's capacity
    Quota(Target),
    /// Show the distribution of file sizes below a path
    Dist(Target),
}

#[derive(Args, Debug)]
struct Target {
    #[command(flatten)]
    service: Service,
    /// /, /VOLUME, /VOLUME/BUCKET or a path in a bucket
    path: Option<String>,
}

#[derive(Args, Debug)]
struct DuArgs {
    #[command(flatten)]
    target: Target,
    /// List files too
    #[arg(short, long)]
    file: bool,
    /// Also show the size with replicas
    #[arg(short, long)]
    replica: bool,
    /// Leave out the totals of the path itself
    #[arg(short, long)]
    no_header: bool,
    /// Maximum number of children
    #[arg(short, long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    length: u32,
    /// List all children
    #[arg(short, long, conflicts_with = "length")]
    all: bool,
    /// Only children whose full path begins with this
    #[arg(short, long)]
    prefix: Option<String>,
}

pub(super) fn failed(error: UsageError) -> Failure {
    match error {
        UsageError::Client(error) => error.into(),
        other => Failure::new(other.to_string()),
    }
}

pub(super) fn run(session: &Session, args: &NamespaceArgs) -> Result<(), Failure> {
    let target = match &args.command {
        NamespaceCommand::Summary(it)
        | NamespaceCommand::Quota(it)
        | NamespaceCommand::Dist(it) => it,
        NamespaceCommand::Du(args) => &args.target,
    };
    // Java's commands exit with 0 here, and for a missing path.
    let Some(path) = target.path.as_deref().filter(|path| !path.is_empty()) else {
        stderr_line!("The path parameter is empty.\nIf you mean the root path, use / instead.");
        return Ok(());
    };
    let path = match path.strip_prefix("ofs://") {
        Some(rest) => rest.split_once('/').map_or("", |(_, path)| path),
        None => path.strip_prefix('/').unwrap_or(path),
    };
    let query = UsageQuery::new(&format!("/{path}"));
    let client = session.client_of(&target.service.address(session)?)?;
    session.block_on(async {
        let lines = match client.usage(&query).await {
            Ok(usage) => {
                if usage.is_partial {
                    stderr_line!("Volumes and buckets that you may not list are not included.");
                }
                match &args.command {
                    NamespaceCommand::Summary(_) => summary(&usage),
                    NamespaceCommand::Du(args) => du(&client, query, &usage, args).await?,
                    NamespaceCommand::Quota(_) => quota(&client, &usage).await?,
                    NamespaceCommand::Dist(_) => distribution(&usage),
                }
            }
            Err(UsageError::NotFound) => {
                stderr_line!("Path not found in the system.\nDid you remove any protocol prefix before the path?");
                return Ok(());
            }
            Err(error) => return Err(failed(error)),
        };
        lines.iter().map(String::as_str).chain([""]).try_for_each(|line| session.print(line))
    })
}

/// Rounded down to a unit, as Java prints sizes.
fn size(bytes: u64) -> String {
    let unit = bytes.max(1).ilog2() / 10;
    let name = ["bytes", "KB", "MB", "GB", "TB", "PB", "EB"][unit as usize];
    format!("{} {name}", bytes >> (unit * 10))
}

fn not_applicable(request: &str) -> Vec<String> {
    stderr_line!(
        "Path found in the system.\nBut the entity type is not applicable to the {request} request"
    );
    Vec::new()
}

fn summary(usage: &Usage) -> Vec<String> {
    // The counts that Java leaves out come first.
    let (name, skipped) = match usage.kind() {
        PathKind::Root => ("ROOT", 0),
        PathKind::Volume => ("VOLUME", 1),
        PathKind::Bucket => ("BUCKET", 2),
        PathKind::Key => ("KEY", 3),
        _ => ("DIRECTORY", 2),
    };
    let keys = if usage.kind() == PathKind::Key { 0 } else { usage.totals.files };
    let counts = [
        ("Volumes", usage.volumes),
        ("Buckets", usage.buckets),
        ("Directories", usage.totals.directories),
        ("Keys", keys),
    ];
    let mut lines = vec![format!("Entity Type : \"{name}\"")];
    lines.extend(counts[skipped..].iter().map(|(name, count)| format!("{name} : {count}")));
    lines
}

/// The largest children with their full paths.
async fn children(
    client: &OzoneClient,
    mut query: UsageQuery,
    args: &DuArgs,
) -> Result<Vec<(String, Child)>, Failure> {
    let parent = query.path.strip_suffix('/').unwrap_or(&query.path).to_owned();
    let limit = if args.all { u32::MAX } else { args.length };
    (query.files, query.largest_first) = (args.file, true);
    query.limit = if args.prefix.is_some() { CHILDREN_MAX } else { limit };
    let mut found = Vec::new();
    loop {
        let page = client.usage(&query).await.map_err(failed)?;
        for child in page.children {
            let slash = if child.kind() == PathKind::Key { "" } else { "/" };
            let path = format!("{parent}/{}{slash}", child.name);
            if args.prefix.as_ref().is_none_or(|prefix| path.starts_with(prefix)) {
                found.push((path, child));
            }
        }
        found.sort_by_key(|(_, child)| Reverse(child.totals.bytes));
        found.truncate(limit as usize);
        query.start_after = page.next;
        if query.start_after.is_none() {
            return Ok(found);
        }
    }
}

async fn du(
    client: &OzoneClient,
    query: UsageQuery,
    usage: &Usage,
    args: &DuArgs,
) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    if !args.no_header {
        lines.push(format!("Path : {}", query.path));
        lines.push(format!("Total Size : {}", size(usage.totals.bytes)));
        if args.replica {
            lines.push(format!("Total Disk Usage : {}", size(usage.totals.replicated_bytes)));
        }
        if !args.file && matches!(usage.kind(), PathKind::Bucket | PathKind::Directory) {
            lines.push(format!("Size of Direct Keys : {}", size(usage.direct_bytes)));
        }
        lines.push(String::new());
    }
    let children = children(client, query, args).await?;
    let row = |size: &str, replicated: &str, path: &str| {
        let replicated = if args.replica { format!("{replicated:<15}") } else { String::new() };
        format!("  {size:<10}{replicated}{path}")
    };
    if !children.is_empty() || args.prefix.is_some() {
        lines.extend(["DU".to_owned(), row("Size", "Disk Usage", "Path Name")]);
        for (path, Child { totals, .. }) in &children {
            lines.push(row(&size(totals.bytes), &size(totals.replicated_bytes), path));
        }
    } else if usage.totals.bytes == 0 {
        lines.push("The object is empty.\nPut more files into it to visualize DU".to_owned());
    } else {
        lines.push("There's no immediate sub-path under this object.".to_owned());
        if !args.file {
            lines.push("Add -f as an option to visualize files as sub-path, if any.".to_owned());
        }
    }
    Ok(lines)
}

/// Use is what the quota is enforced against, and so includes replicas.
async fn quota(client: &OzoneClient, usage: &Usage) -> Result<Vec<String>, Failure> {
    let (allowed, used) = match (usage.kind(), usage.quota) {
        (PathKind::Root, _) => {
            let capacity = client.capacity().await.map_err(failed)?;
            let failure = || Failure::new("The Ozone Manager failed to get the capacity from SCM");
            (Some(capacity.ok_or_else(failure)?.bytes), usage.totals.replicated_bytes)
        }
        (_, Some(quota)) => (quota.bytes, quota.used_bytes),
        (PathKind::Volume | PathKind::Bucket, None) => {
            return Err(Failure::new(
                "PERMISSION_DENIED Reading the quota requires READ permission",
            ));
        }
        _ => return Ok(not_applicable("Quota")),
    };
    let remaining = allowed.map(|allowed| size(allowed.saturating_sub(used)));
    Ok(vec![
        "Quota".to_owned(),
        format!("  Allowed : {}", allowed.map(size).as_deref().unwrap_or("Quota not set")),
        format!("  Used : {}", size(used)),
        format!("  Remaining : {}", remaining.as_deref().unwrap_or("Unknown")),
    ])
}

fn distribution(usage: &Usage) -> Vec<String> {
    const TITLE: &str = "File Size Distribution";
    if usage.kind() == PathKind::Key {
        return not_applicable(TITLE);
    }
    let mut lines = vec![TITLE.to_owned()];
    if usage.totals.files == 0 {
        lines.push("  The object is empty.".to_owned());
        lines.push("Put more files into it to visualize file size distribution".to_owned());
    }
    for (bin, files) in usage.distribution.iter().enumerate().filter(|(_, files)| **files > 0) {
        let upper = 1024_u64 << bin;
        let lower = if bin == 0 { 0 } else { upper / 2 };
        let share = *files as f64 * 100.0 / usage.totals.files as f64;
        lines.push(format!("  {} -- {} - {share:.1}% ({files})", size(lower), size(upper)));
    }
    lines
}
