//! `ozone debug replicas verify` (`ReplicasVerify`). Each key is printed when it is verified.

use std::io::{self, Write};
use std::time::Instant;

use clap::Args;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use hdds_types::ReplicationConfig;
use om_proto::Status;
use ozone_cli::address::Address;
use ozone_cli::output::stderr_line;
use ozone_cli::{Failure, Session, json};
use ozone_client::volume::VolumeScope;
use ozone_client::{ClientError, replication};
use serde_json::{Value, json};

use super::checks::{Check, Checker};
use super::cluster::{Cluster, Replica, ScmOptions};

/// Keys that are verified at once; each holds one chunk of each replica in memory.
const KEYS_AT_ONCE: usize = 8;
const RULE: &str = "***************************************************";

/// Options of `ozone debug replicas verify`.
#[derive(Args, Debug)]
pub struct VerifyArgs {
    /// /, /volume, /volume/bucket or /volume/bucket/key, or an o3:// URI
    #[arg(value_name = "uri")]
    uri: String,
    /// Read all data of each replica and verify its checksums
    #[arg(long)]
    checksums: bool,
    /// Check that each replica has the block
    #[arg(long)]
    block_existence: bool,
    /// Check the states of the container and its replicas, and their number
    #[arg(long)]
    container_state: bool,
    /// Print the keys that pass, too
    #[arg(long)]
    all_results: bool,
    /// Number of container states to cache
    #[arg(long, default_value_t = 1_000_000, value_name = "count")]
    container_cache_size: usize,
    /// Only keys of this replication type: RATIS or EC
    #[arg(short = 't', long = "type", alias = "replication-type", value_name = "type")]
    kind: Option<String>,
    /// Only keys of this replication, such as THREE or rs-6-3-1024k
    #[arg(short = 'r', long, value_name = "replication")]
    replication: Option<String>,
    #[command(flatten)]
    scm: ScmOptions,
}

struct Verification<'a> {
    args: &'a VerifyArgs,
    checker: Checker<'a>,
    checks: Vec<Check>,
    replication: Option<ReplicationConfig>,
}

/// The result for one key.
struct Verified {
    json: Value,
    pass: bool,
    failed_checks: Vec<Check>,
}

#[derive(Default)]
struct Totals {
    volumes: u64,
    buckets: u64,
    keys: u64,
    passed: u64,
    failed: u64,
    printed: u64,
    /// Keys that failed, by [`Check`].
    failed_by_check: [u64; 3],
}

pub(super) fn run(session: &Session, args: &VerifyArgs) -> Result<(), Failure> {
    let checks = [
        args.checksums.then_some(Check::Checksum),
        args.block_existence.then_some(Check::BlockExistence),
        args.container_state.then_some(Check::ContainerState),
    ];
    let checks: Vec<_> = checks.into_iter().flatten().collect();
    if checks.is_empty() {
        return Err(Failure::usage(
            "Error: Missing required argument(s): ([--checksums] [--block-existence] [--container-state])",
        ));
    }
    let address = Address::parse(&args.uri).map_err(Failure::usage)?;
    let replication = replication::from_options(
        args.kind.as_deref(),
        args.replication.as_deref(),
        &session.conf,
    )?;
    let cluster = Cluster::new(session.client(&address)?, session, &args.scm);
    let checker = Checker::new(cluster, args.container_cache_size);
    let verification = Verification { args, checker, checks, replication };
    let (begun, mut totals) = (Instant::now(), Totals::default());
    let outcome = session.block_on_transfer(verification.all(&address, &mut totals));
    let pass = outcome.is_ok() && totals.failed == 0;
    match (totals.printed, &outcome) {
        (0, Err(_)) => {}
        (0, Ok(())) => session.print_json(&json!({"keys": [], "pass": pass}))?,
        _ => session.print(&format!(" ],\n  \"pass\" : {pass}\n}}"))?,
    }
    verification.summarize(&address, &totals, outcome.is_ok(), begun);
    outcome.and(if pass { Ok(()) } else { Err(Failure::Said) })
}

impl Verification<'_> {
    async fn all(&self, address: &Address, totals: &mut Totals) -> Result<(), Failure> {
        let (client, Address { volume, bucket, key, .. }) = (&self.checker.cluster.client, address);
        if !key.is_empty() {
            return self.record(self.key(volume, bucket, key).await?, totals);
        }
        if !bucket.is_empty() {
            return self.bucket(volume, bucket, totals).await?.map_err(Failure::from);
        }
        let volumes = if volume.is_empty() {
            client.all_volumes(&VolumeScope::Cluster, None, None, usize::MAX).await?
        } else {
            vec![client.volume(volume).await?]
        };
        for volume in volumes {
            totals.volumes += 1;
            for bucket in client.all_buckets(&volume.name, None, None, usize::MAX, false).await? {
                match self.bucket(&volume.name, &bucket.name, totals).await? {
                    // A link without a source, or a bucket that was deleted meanwhile.
                    Err(error) if is_not_found(&error) => {
                        stderr_line!("Skipped bucket /{}/{}: {error}", volume.name, bucket.name);
                    }
                    listed => listed?,
                }
            }
        }
        Ok(())
    }

    /// The inner error is that of the listing.
    async fn bucket(
        &self,
        volume: &str,
        name: &str,
        totals: &mut Totals,
    ) -> Result<Result<(), ClientError>, Failure> {
        let client = &self.checker.cluster.client;
        let bucket = match client.bucket(volume, name).await {
            Ok(bucket) => bucket,
            Err(error) => return Ok(Err(error)),
        };
        totals.buckets += 1;
        let mut start = None;
        loop {
            let page = client.list_keys(&bucket, "", start.as_deref(), client.settings().list_page);
            let (keys, has_more) = match page.await {
                Ok(page) => page,
                Err(error) => return Ok(Err(error)),
            };
            let files = keys.iter().filter(|key| !key.name.ends_with('/') || key.data_size > 0);
            let mut results = stream::iter(files)
                .map(|key| self.key(volume, name, &key.name))
                .buffered(KEYS_AT_ONCE);
            while let Some(result) = results.next().await {
                match result {
                    // The key was deleted after the listing.
                    Err(error) if is_not_found(&error) => {}
                    result => self.record(result?, totals)?,
                }
            }
            start = keys.last().map(|key| key.name.clone());
            if !has_more || start.is_none() {
                return Ok(Ok(()));
            }
        }
    }

    /// `None` for a key of another replication than the options select.
    async fn key(
        &self,
        volume: &str,
        bucket: &str,
        name: &str,
    ) -> Result<Option<Verified>, ClientError> {
        let key = self.checker.cluster.client.stored_key(volume, bucket, name, true).await?;
        if self.replication.is_some() && key.summary.replication != self.replication {
            return Ok(None);
        }
        let (mut blocks, mut failed_checks, mut has_replicas) = (Vec::new(), Vec::new(), true);
        for location in &key.locations {
            let results =
                join_all(Replica::all(location).into_iter().map(|one| self.replica(one))).await;
            let (replicas, failed): (Vec<_>, Vec<_>) = results.into_iter().unzip();
            has_replicas &= !replicas.is_empty();
            failed_checks.extend(failed.into_iter().flatten());
            let id = location.block;
            blocks.push(
                json!({"containerID": id.container.0, "blockID": id.local.0, "replicas": replicas}),
            );
        }
        let pass = has_replicas && failed_checks.is_empty();
        let json = json!({"volumeName": volume, "bucketName": bucket, "name": name, "blocks": blocks, "pass": pass});
        Ok(Some(Verified { json, pass, failed_checks }))
    }

    async fn replica(&self, replica: Replica<'_>) -> (Value, Vec<Check>) {
        let (mut checks, mut failed) = (Vec::new(), Vec::new());
        for check in &self.checks {
            let problem = self.checker.run(*check, replica).await.err();
            failed.extend(problem.as_ref().map(|_| *check));
            let failures: Vec<_> =
                problem.iter().map(|one| json!({"message": one.message})).collect();
            checks.push(json!({
                "type": check.name(),
                "completed": problem.as_ref().is_none_or(|problem| problem.completed),
                "pass": problem.is_none(),
                "failures": failures,
            }));
        }
        let datanode = json!({"uuid": replica.node.uuid, "hostname": replica.node.host});
        (json!({"datanode": datanode, "checks": checks, "replicaIndex": replica.index}), failed)
    }

    fn record(&self, verified: Option<Verified>, totals: &mut Totals) -> Result<(), Failure> {
        totals.keys += 1;
        let Some(Verified { json, pass, failed_checks }) = verified else { return Ok(()) };
        *(if pass { &mut totals.passed } else { &mut totals.failed }) += 1;
        for check in self.checks.iter().filter(|check| failed_checks.contains(check)) {
            totals.failed_by_check[*check as usize] += 1;
        }
        if !pass || self.args.all_results {
            let before = if totals.printed == 0 { "{\n  \"keys\" : [ " } else { ", " };
            write!(io::stdout(), "{before}{}", json::pretty(&json).replace('\n', "\n  "))?;
            totals.printed += 1;
        }
        Ok(())
    }

    fn summarize(&self, address: &Address, totals: &Totals, is_complete: bool, begun: Instant) {
        let status = match (is_complete, totals.failed) {
            (false, _) => "Failed",
            (true, 0) => "Success",
            (true, _) => "Completed with failures",
        };
        let scopes =
            [(&address.key, "Key"), (&address.bucket, "Bucket"), (&address.volume, "Volume")];
        let scope =
            scopes.iter().find(|(name, _)| !name.is_empty()).map_or("All Volumes", |found| found.1);
        let types: Vec<_> = self.checks.iter().map(|check| check.name()).collect();
        stderr_line!("\n{RULE}\nREPLICA VERIFICATION SUMMARY\n{RULE}\nStatus: {status}");
        stderr_line!("Verification Scope: {scope}\nVerification Types: {}", types.join(", "));
        stderr_line!("URI: {}\n", self.args.uri);
        stderr_line!("Number of Volumes processed: {}", totals.volumes);
        stderr_line!("Number of Buckets processed: {}", totals.buckets);
        stderr_line!("Number of Keys processed: {}\n", totals.keys);
        stderr_line!("Keys passed verification: {}", totals.passed);
        stderr_line!("Keys failed verification: {}", totals.failed);
        for check in &self.checks {
            if let failed @ 1.. = totals.failed_by_check[*check as usize] {
                stderr_line!("Keys failed {} verification: {failed}", check.name());
            }
        }
        let (seconds, milliseconds) = (begun.elapsed().as_secs(), begun.elapsed().subsec_millis());
        let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
        stderr_line!(
            "\nTotal Execution time: {hours:02}:{minutes:02}:{seconds:02},{milliseconds:03}\n{RULE}"
        );
    }
}

fn is_not_found(error: &ClientError) -> bool {
    matches!(
        error.status(),
        Some(
            Status::KeyNotFound
                | Status::FileNotFound
                | Status::BucketNotFound
                | Status::VolumeNotFound
        )
    )
}
