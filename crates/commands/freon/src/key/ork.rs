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
#[command(mut_args = super::range_defaults)]
pub struct OrkArgs {
    #[command(flatten)]
    base: BaseOptions,
    #[command(flatten)]
    target: BucketOptions,
    /// Range size R: operation N writes the key indexes N * R to (N + 1) * R, inclusive
    #[arg(short = 'r', long, value_name = "range", default_value_t = 0)]
    range_each_client_write: u32,
    /// Offset added to each key index
    #[arg(short = 's', long, value_name = "startIndex", default_value_t = 0)]
    key_start_index: u32,
    /// Name keys by their index or by its MD5 digest
    #[arg(short = 'k', long, value_name = "encodeFormat", default_value = "md5")]
    #[arg(value_parser = ["pureIndex", "md5"])]
    key_encode: String,
    /// Key size, e.g. 10KB
    #[arg(short = 'g', long, value_name = "objectSize", default_value = "1B", value_parser = size)]
    size: u64,
    /// Size in bytes of the buffer that is repeated as content
    #[arg(long, value_name = "bufferSize", default_value_t = 1024)]
    buffer: usize,
    #[command(flatten)]
    service: ServiceOptions,
}

struct Ranges {
    clients: Vec<OzoneClient>,
    plan: Plan,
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
        target::ensure_bucket(context, &clients[0], &args.target).await?;
        let content =
            Content::new(args.size, args.buffer, clients[0].settings().blocks.chunk_bytes);
        let load = Ranges { clients, plan: plan.clone(), content, args };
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
            super::put(client, &self.args.target, &key, NewKey::default(), &self.content).await?;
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
