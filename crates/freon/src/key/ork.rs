//! `ork`: writes the ranges of keys that `ockrw` reads (`RangeKeysGenerator`).

use clap::Args;
use ozone_client::key::NewKey;
use ozone_client::{ClientError, OzoneClient};

use crate::content::Content;
use crate::engine::{self, Load, Plan, Step};
use crate::options::{BaseOptions, BucketOptions, ServiceOptions, size};
use crate::{Context, FreonError, target};

/// Options of `ork`.
#[derive(Args, Debug)]
pub struct OrkArgs {
    #[command(flatten)]
    base: BaseOptions,
    /// Volume, made if missing
    #[arg(short = 'v', long, value_name = "volumeName", default_value = "ockrwvolume")]
    volume: String,
    /// Bucket, made if missing
    #[arg(short = 'b', long, value_name = "bucketName", default_value = "ockrwbucket")]
    bucket: String,
    /// Operation N writes the numbers from N times this to N + 1 times this, both included
    #[arg(short = 'r', long, value_name = "range", default_value_t = 0)]
    range_each_client_write: u32,
    /// Added to each number
    #[arg(short = 's', long, value_name = "startIndex", default_value_t = 0)]
    key_start_index: u32,
    /// Names are numbers, or their digests
    #[arg(short = 'k', long, value_name = "encodeFormat", default_value = "md5")]
    #[arg(value_parser = ["pureIndex", "md5"])]
    key_encode: String,
    /// Bytes of a key, e.g. 10KB
    #[arg(short = 'g', long, value_name = "objectSize", default_value = "1B", value_parser = size)]
    size: u64,
    /// Bytes after which the content repeats
    #[arg(long, value_name = "bufferSize", default_value_t = 1024)]
    buffer: usize,
    #[command(flatten)]
    service: ServiceOptions,
}

struct Ranges {
    clients: Vec<OzoneClient>,
    plan: Plan,
    bucket: BucketOptions,
    content: Content,
    args: OrkArgs,
}

/// Runs `ork`.
///
/// # Errors
/// See [`engine::run`].
pub fn run(context: &Context<'_>, args: OrkArgs) -> Result<(), FreonError> {
    let plan = args.base.plan()?;
    engine::block_on(async {
        let clients = target::clients(context, &args.service, plan.threads)?;
        let bucket = BucketOptions { volume: args.volume.clone(), bucket: args.bucket.clone() };
        target::ensure_bucket(context, &clients[0], &bucket).await?;
        let content =
            Content::new(args.size, args.buffer, clients[0].settings().blocks.chunk_bytes);
        let load = Ranges { clients, plan: plan.clone(), bucket, content, args };
        engine::run(context, plan, load).await
    })
}

impl Ranges {
    async fn write(&self, step: Step<'_>) -> Result<(), ClientError> {
        let client = &self.clients[step.worker as usize];
        let range = u64::from(self.args.range_each_client_write);
        let first = u64::from(self.args.key_start_index) + step.counter * range;
        for number in first..=first + range {
            let key = match self.args.key_encode.as_str() {
                "md5" => super::hashed_name(&self.plan, number),
                _ => self.plan.key(number),
            };
            super::put(client, &self.bucket, &key, NewKey::default(), &self.content).await?;
            step.add_bytes(self.content.size());
        }
        Ok(())
    }
}

impl Load for Ranges {
    fn timers(&self) -> Vec<&'static str> {
        vec!["key-read-write"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        step.time(0, self.write(step)).await
    }
}
