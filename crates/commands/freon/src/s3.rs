//! `s3bg` and `s3kg`: buckets and objects through an S3 endpoint (`S3BucketGenerator`, `S3KeyGenerator`).

use bytes::Bytes;
use clap::{Args, value_parser};
use s3_import::{Credentials, Store};

use crate::content::Content;
use crate::engine::{self, Load, Plan, Step};
use crate::options::BaseOptions;
use crate::{Context, FreonError};

const CREDENTIALS: &str = "Credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.";
const PART_BYTES_MIN: u32 = 5 << 20;
/// The content repeats after so many bytes.
const PATTERN_BYTES: usize = 1 << 20;

/// Options of `s3bg`, which `s3kg` has too.
#[derive(Args, Debug)]
#[command(after_help = CREDENTIALS)]
pub struct S3bgArgs {
    #[command(flatten)]
    base: BaseOptions,
    /// URL of the S3 gateway
    #[arg(short = 'e', long, value_name = "endpoint", default_value = "http://localhost:9878")]
    endpoint: String,
}

/// Options of `s3kg`.
#[derive(Args, Debug)]
pub struct S3kgArgs {
    #[command(flatten)]
    s3: S3bgArgs,
    /// Bucket, which must exist
    #[arg(short = 'b', long, value_name = "bucketName", default_value = "bucket1")]
    bucket: String,
    /// Object size in bytes, or part size of a multipart upload
    #[arg(short = 's', long, value_name = "fileSize", default_value_t = 10240)]
    size: u32,
    /// Use multipart uploads
    #[arg(long)]
    multi_part_upload: bool,
    /// Parts per multipart upload
    #[arg(long, value_name = "numberOfParts", default_value_t = 10)]
    #[arg(value_parser = value_parser!(u32).range(1..=10_000))]
    parts: u32,
}

fn connect(context: &Context<'_>, endpoint: &str) -> Result<Store, FreonError> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let required = |name| {
        variable(name).ok_or_else(|| FreonError::Usage(format!("{name} is not set. {CREDENTIALS}")))
    };
    let credentials = Credentials {
        id: required("AWS_ACCESS_KEY_ID")?,
        secret: required("AWS_SECRET_ACCESS_KEY")?,
        token: variable("AWS_SESSION_TOKEN"),
        region: variable("AWS_REGION").unwrap_or_else(|| "us-east-1".to_owned()),
    };
    Store::new(context.conf, endpoint, credentials)
        .map_err(|error| FreonError::Usage(format!("Invalid --endpoint: {error:#}")))
}

fn failed(error: impl std::fmt::Display) -> FreonError {
    FreonError::S3(format!("{error:#}"))
}

struct Buckets {
    endpoint: Store,
    plan: Plan,
}

/// Runs `s3bg`.
///
/// # Errors
/// See [`engine::run`].
pub fn buckets(context: &Context<'_>, args: &S3bgArgs) -> Result<(), FreonError> {
    let plan = args.base.plan()?;
    engine::block_on(async {
        let endpoint = connect(context, &args.endpoint)?;
        engine::run(context, plan.clone(), Buckets { endpoint, plan }).await
    })
}

impl Load for Buckets {
    fn timers(&self) -> Vec<&'static str> {
        vec!["bucket-create"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        let name = self.plan.bucket(step.counter);
        let create = async { self.endpoint.put(&name, Bytes::new()).await.map_err(failed) };
        step.time(0, create).await
    }
}

struct Objects {
    endpoint: Store,
    plan: Plan,
    data: Bytes,
    args: S3kgArgs,
}

/// Runs `s3kg`.
///
/// # Errors
/// See [`engine::run`].
pub fn objects(context: &Context<'_>, args: S3kgArgs) -> Result<(), FreonError> {
    let plan = args.s3.base.plan()?;
    if args.multi_part_upload && args.size < PART_BYTES_MIN {
        return Err(FreonError::Usage(format!(
            "--size must be at least {PART_BYTES_MIN} for a multipart upload, got {}",
            args.size
        )));
    }
    let bytes = args.size as usize;
    let content = Content::new(args.size.into(), PATTERN_BYTES.min(bytes), bytes);
    let data = content.piece(0, bytes).unwrap_or_default();
    engine::block_on(async {
        let endpoint = connect(context, &args.s3.endpoint)?;
        engine::run(context, plan.clone(), Objects { endpoint, plan, data, args }).await
    })
}

impl Load for Objects {
    fn timers(&self) -> Vec<&'static str> {
        vec!["key-create"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        let path = format!("{}/{}", self.args.bucket, self.plan.key(step.counter));
        let parts = self.args.multi_part_upload.then_some(self.args.parts);
        let create = async {
            let written = match parts {
                Some(parts) => {
                    self.endpoint.put_parts(&path, &vec![self.data.clone(); parts as usize]).await
                }
                None => self.endpoint.put(&path, self.data.clone()).await,
            };
            written.map_err(failed)
        };
        step.time(0, create).await?;
        step.add_bytes(u64::from(self.args.size) * u64::from(parts.unwrap_or(1)));
        Ok(())
    }
}
