//! `obrwk` and `obrwf`: concurrent listings, then concurrent writes, in one bucket (`AbstractOmBucketReadWriteOps`).

use clap::{Args, value_parser};
use futures_util::future::try_join_all;
use hdds_types::ReplicationConfig;
use om_proto::{KeyArgs, ListStatusRequest, OmRequest, Type};
use ozone_client::OzoneClient;
use ozone_client::key::NewKey;

use crate::content::Content;
use crate::engine::{self, Load, Step};
use crate::fs::Root;
use crate::options::{
    BaseOptions, BucketOptions, ReplicationOptions, ServiceOptions, random_name, size,
};
use crate::{Context, FreonError, key, report, target};

const READ_DIRECTORY: &str = "readPath";
const WRITE_DIRECTORY: &str = "writePath";

/// The options that both have.
#[derive(Args, Debug)]
struct MixOptions {
    #[command(flatten)]
    base: BaseOptions,
    /// Key or file size, e.g. 10KB
    #[arg(short = 'g', long, value_name = "size", default_value = "256B", value_parser = size)]
    size: u64,
    /// Size in bytes of the buffer that is repeated as content
    #[arg(long, value_name = "bufferSize", default_value_t = 64)]
    buffer: usize,
    /// Length of a random name
    #[arg(short = 'l', long, value_name = "length", default_value_t = 10)]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    name_len: u16,
    /// Total number of reader and writer threads per operation
    #[arg(short = 'c', long, value_name = "totalThreadCount", default_value_t = 100)]
    total_thread_count: u16,
    /// Percentage of reader threads
    #[arg(short = 'T', long, value_name = "readThreadPercentage", default_value_t = 90)]
    #[arg(value_parser = value_parser!(u32).range(0..=100))]
    read_thread_percentage: u32,
    /// Listings per reader
    #[arg(short = 'R', long, value_name = "numOfReadOperations", default_value_t = 50)]
    num_of_read_operations: u32,
    /// Batches per writer
    #[arg(short = 'W', long, value_name = "numOfWriteOperations", default_value_t = 10)]
    num_of_write_operations: u32,
}

impl MixOptions {
    fn readers(&self) -> u32 {
        self.read_thread_percentage * u32::from(self.total_thread_count) / 100
    }

    fn writers(&self) -> u32 {
        u32::from(self.total_thread_count) - self.readers()
    }

    fn print(&self) {
        report::log(&format!(
            "SizeInBytes: {}\nbufferSize: {}\ntotalThreadCount: {}\nreadThreadPercentage: {}\n\
             writeThreadPercentage: {}\nreadThreadCount: {}\nwriteThreadCount: {}\n\
             numOfReadOperations: {}\nnumOfWriteOperations: {}",
            self.size,
            self.buffer,
            self.total_thread_count,
            self.read_thread_percentage,
            100 - self.read_thread_percentage,
            self.readers(),
            self.writers(),
            self.num_of_read_operations,
            self.num_of_write_operations
        ));
    }
}

/// Options of `obrwk`.
#[derive(Args, Debug)]
pub struct ObrwkArgs {
    #[command(flatten)]
    mix: MixOptions,
    #[command(flatten)]
    bucket: BucketOptions,
    /// Keys to create for the readers
    #[arg(short = 'k', long, value_name = "keyCountForRead", default_value_t = 100)]
    key_count_for_read: u32,
    /// Keys per write batch
    #[arg(short = 'w', long, value_name = "keyCountForWrite", default_value_t = 10)]
    key_count_for_write: u32,
    /// OM service ID (default: from the configuration)
    #[arg(short = 'o', long, value_name = "omServiceID")]
    om_service_id: Option<String>,
    #[command(flatten)]
    replication: ReplicationOptions,
}

/// Options of `obrwf`.
#[derive(Args, Debug)]
pub struct ObrwfArgs {
    #[command(flatten)]
    mix: MixOptions,
    /// Directory, as ofs://OM/VOLUME/BUCKET/… or o3fs://BUCKET.VOLUME[.OM]/…
    #[arg(short = 'P', long, value_name = "rootPath")]
    #[arg(default_value = "o3fs://bucket1.vol1/dir1/dir2")]
    root_path: String,
    /// Files to create for the readers
    #[arg(short = 'r', long, value_name = "fileCountForRead", default_value_t = 100)]
    file_count_for_read: u32,
    /// Files per write batch
    #[arg(short = 'w', long, value_name = "fileCountForWrite", default_value_t = 10)]
    file_count_for_write: u32,
}

/// The interface through which the bucket is used.
enum Interface {
    Keys { client: Box<OzoneClient>, bucket: BucketOptions, replication: Option<ReplicationConfig> },
    Files(Box<Root>),
}

struct ReadWrite {
    interface: Interface,
    mix: MixOptions,
    content: Content,
    count_for_read: u32,
    count_for_write: u32,
}

/// Runs `obrwk`.
///
/// # Errors
/// See [`engine::run`].
pub fn keys(context: &Context<'_>, args: ObrwkArgs) -> Result<(), FreonError> {
    let ObrwkArgs { mix, bucket, om_service_id, .. } = args;
    let (count_for_read, count_for_write) = (args.key_count_for_read, args.key_count_for_write);
    let plan = mix.base.plan()?;
    let replication = args.replication.given_or_configured(context.conf)?;
    report::log(&format!(
        "volumeName: {}\nbucketName: {}\nkeyCountForRead: {count_for_read}\n\
         keyCountForWrite: {count_for_write}\nomServiceID: {}",
        bucket.volume,
        bucket.bucket,
        om_service_id.as_deref().unwrap_or("null")
    ));
    mix.print();
    engine::block_on(async {
        let client = target::client(context, &ServiceOptions { om_service_id })?;
        target::ensure_bucket(context, &client, &bucket).await?;
        let content = Content::new(mix.size, mix.buffer, client.settings().blocks.chunk_bytes);
        let interface = Interface::Keys { client: Box::new(client), bucket, replication };
        let load = ReadWrite { interface, mix, content, count_for_read, count_for_write };
        engine::run(context, plan, load).await
    })
}

/// Runs `obrwf`.
///
/// # Errors
/// See [`engine::run`].
pub fn files(context: &Context<'_>, args: ObrwfArgs) -> Result<(), FreonError> {
    let ObrwfArgs { mix, root_path, .. } = args;
    let (count_for_read, count_for_write) = (args.file_count_for_read, args.file_count_for_write);
    let plan = mix.base.plan()?;
    report::log(&format!(
        "rootPath: {root_path}\nfileCountForRead: {count_for_read}\nfileCountForWrite: {count_for_write}"
    ));
    mix.print();
    engine::block_on(async {
        let root = Root::open(context.conf, &root_path).await?;
        root.fs.mkdirs(&root.child(READ_DIRECTORY)).await?;
        root.fs.mkdirs(&root.child(WRITE_DIRECTORY)).await?;
        let content = root.content(mix.size, mix.buffer);
        let interface = Interface::Files(Box::new(root));
        let load = ReadWrite { interface, mix, content, count_for_read, count_for_write };
        engine::run(context, plan, load).await
    })
}

impl ReadWrite {
    async fn create(&self, name: &str) -> Result<(), FreonError> {
        match &self.interface {
            Interface::Files(root) => root.write(&root.child(name), &self.content).await,
            Interface::Keys { client, bucket, replication } => {
                let new = NewKey { replication: *replication, ..NewKey::default() };
                Ok(key::put(client, bucket, &format!("/{name}"), new, &self.content).await?)
            }
        }
    }

    async fn fill(&self, step: Step<'_>, directory: &str, count: u64) -> Result<(), FreonError> {
        for _ in 0..count {
            let name = format!("{directory}/{}", random_name(self.mix.name_len));
            step.time(0, self.create(&name)).await?;
            step.add_bytes(self.content.size());
        }
        Ok(())
    }

    /// The number of entries of one listing.
    async fn list(&self) -> Result<usize, FreonError> {
        let (client, bucket) = match &self.interface {
            Interface::Files(root) => {
                return Ok(root.fs.list(&root.child(READ_DIRECTORY)).await?.len());
            }
            Interface::Keys { client, bucket, .. } => (client, bucket),
        };
        let key_args = KeyArgs {
            volume_name: bucket.volume.clone(),
            bucket_name: bucket.bucket.clone(),
            key_name: format!("{READ_DIRECTORY}/"),
            ..KeyArgs::default()
        };
        let num_entries = self.count_for_read.into();
        let list =
            ListStatusRequest { key_args, recursive: false, num_entries, ..Default::default() };
        let request = OmRequest {
            cmd_type: Type::ListStatus.into(),
            list_status_request: Some(Box::new(list)),
            ..OmRequest::default()
        };
        let response = client.om().submit(request).await?;
        Ok(response.list_status_response.map_or(0, |listing| listing.statuses.len()))
    }

    async fn read(&self) -> Result<usize, FreonError> {
        let mut entries = 0;
        for _ in 0..self.mix.num_of_read_operations {
            entries += self.list().await?;
        }
        Ok(entries)
    }
}

impl Load for ReadWrite {
    fn timers(&self) -> Vec<&'static str> {
        vec!["om-bucket-read-write-ops"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        self.fill(step, READ_DIRECTORY, self.count_for_read.into()).await?;
        let readers: Vec<_> = (0..self.mix.readers()).map(|_| self.read()).collect();
        let read: usize = try_join_all(readers).await?.into_iter().sum();
        let each = u64::from(self.mix.num_of_write_operations) * u64::from(self.count_for_write);
        let writers: Vec<_> =
            (0..self.mix.writers()).map(|_| self.fill(step, WRITE_DIRECTORY, each)).collect();
        let written = each * try_join_all(writers).await?.len() as u64;
        let kind = if matches!(self.interface, Interface::Files(_)) { "Files" } else { "Keys" };
        report::log(&format!("Total {kind} Read: {read}\nTotal {kind} Written: {written}"));
        Ok(())
    }
}
