//! `ozone freon`: load on a cluster, and what it took.
//!
//! ```text
//!  options (clap) ─► om::…, key::…, fs::…, s3::…, datanode::…: a Load (one step = one operation)
//!                         │ step(counter)
//!  engine: n workers ─────┴─► meters (histogram per timer) ─► report: as the Java tool prints it
//! ```
//! * Names, options, defaults, names of keys, timers and the report are those of Ozone's freon, so
//!   that keys made by one can be verified by the other and scripts read either report.
//! * A worker is a task, not a thread: `-t` bounds the operations in flight. Operations share
//!   connections, content is made once and sent without copying.
//! * Ctrl-C ends a run and prints the report of what was done.
//!
//! Start reading at [`engine`], then [`key::ockg`].

pub mod content;
pub mod datanode;
pub mod engine;
mod error;
pub mod fs;
pub mod key;
pub mod limits;
pub mod meters;
pub mod om;
pub mod options;
mod progress;
pub mod randomkeys;
pub mod report;
#[cfg(feature = "s3")]
pub mod s3;
mod target;

use std::io::IsTerminal;

use clap::{Args, Subcommand};
use ozone_config::Configuration;

pub use error::FreonError;

/// `ozone freon`.
#[derive(Args, Debug)]
pub struct FreonArgs {
    /// Accepted for compatibility: this program serves no metrics of its own
    #[arg(long)]
    pub server: bool,
    /// What load to make.
    #[command(subcommand)]
    pub command: FreonCommand,
}

/// The generators, by the names of the Java tool.
#[derive(Subcommand, Debug)]
pub enum FreonCommand {
    /// Run Ozone Manager metadata operations, of one type or mixed
    #[command(visible_alias = "om-metadata-generator")]
    Ommg(om::ommg::OmmgArgs),
    /// Write keys
    #[command(visible_alias = "ozone-client-key-generator")]
    Ockg(key::ockg::OckgArgs),
    /// Read keys and compare each with the first
    #[command(visible_alias = "ozone-client-key-validator")]
    Ockv(key::ockv::OckvArgs),
    /// Read the same key repeatedly
    #[command(visible_alias = "ozone-client-one-key-reader")]
    Ocokr(key::ockv::OcokrArgs),
    /// Delete keys
    #[command(visible_alias = "ozone-client-key-remover")]
    Ockr(key::ockr::OckrArgs),
    /// Write, read and list keys of a range
    #[command(visible_alias = "ozone-client-key-read-write-list-ops")]
    Ockrw(key::ockrw::OckrwArgs),
    /// Open and commit keys without data
    #[command(visible_alias = "om-key-generator")]
    Omkg(om::simple::OmkgArgs),
    /// Create buckets
    #[command(visible_alias = "om-bucket-generator")]
    Ombg(om::simple::OmbgArgs),
    /// Delete buckets
    #[command(visible_alias = "om-bucket-remover")]
    Ombr(om::simple::OmbrArgs),
    /// Send echo RPCs to the Ozone Manager
    #[command(visible_alias = "ome")]
    OmEcho(om::echo::OmEchoArgs),
    /// Send echo RPCs to datanodes
    #[command(visible_alias = "dne")]
    DnEcho(datanode::echo::DnEchoArgs),
    /// Write chunks through a pipeline, without keys
    #[command(visible_alias = "datanode-chunk-generator")]
    Dcg(datanode::chunks::DcgArgs),
    /// Read and validate the chunks that dcg wrote
    #[command(visible_alias = "datanode-chunk-validator")]
    Dcv(datanode::chunks::DcvArgs),
    /// Commit blocks with chunks that do not exist
    #[command(visible_alias = "datanode-block-putter")]
    Dbp(datanode::blocks::DbpArgs),
    /// Create volumes, buckets and keys with random names
    #[command(visible_alias = "rk")]
    Randomkeys(randomkeys::RandomKeysArgs),
    /// Write ranges of keys for ockrw
    Ork(key::ork::OrkArgs),
    /// Create nested directories
    #[command(visible_alias = "dfs-directory-generator")]
    Ddsg(fs::directories::DdsgArgs),
    /// Create trees of directories with files
    #[command(visible_alias = "dfs-tree-generator")]
    Dtsg(fs::directories::DtsgArgs),
    /// Write files
    #[command(visible_alias = "dfs-file-generator")]
    Dfsg(fs::files::DfsgArgs),
    /// Read files and compare each with the first
    #[command(visible_alias = "dfs-file-validator")]
    Dfsv(fs::files::DfsvArgs),
    /// Append to one file, with an hsync for each transaction
    #[command(visible_alias = "hsync-generator")]
    Hg(fs::hsync::HgArgs),
    /// List and write files concurrently in one bucket
    #[command(visible_alias = "om-bucket-read-write-file-ops")]
    Obrwf(om::read_write::ObrwfArgs),
    /// List and write keys concurrently in one bucket
    #[command(visible_alias = "om-bucket-read-write-key-ops")]
    Obrwk(om::read_write::ObrwkArgs),
    /// Look up one key from many clients, which may read from followers
    #[command(visible_alias = "follower-reader")]
    Fr(om::clients::FrArgs),
    /// Create, connect and close clients
    #[command(visible_alias = "ozone-client-creator")]
    Occ(om::clients::OccArgs),
    /// Create buckets through S3
    #[cfg(feature = "s3")]
    #[command(visible_alias = "s3-bucket-generator")]
    S3bg(s3::S3bgArgs),
    /// Write objects through S3
    #[cfg(feature = "s3")]
    #[command(visible_alias = "s3-key-generator")]
    S3kg(s3::S3kgArgs),
    /// Measure the disk, loopback and checksum throughput of this machine (Ozonide only)
    Limits(limits::LimitsArgs),
}

/// What all generators get.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// Settings of this call.
    pub conf: &'a Configuration,
    /// A person watches: a bar and the long report, as the Java tool does on a terminal.
    pub interactive: bool,
}

/// Runs one generator.
///
/// # Errors
/// It could not begin, or one of its operations failed; the report is printed then too.
pub fn run(conf: &Configuration, args: FreonArgs) -> Result<(), FreonError> {
    let interactive = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let context = Context { conf, interactive };
    match args.command {
        FreonCommand::Ommg(args) => om::ommg::run(&context, args),
        FreonCommand::Ockg(args) => key::ockg::run(&context, args),
        FreonCommand::Ockv(args) => key::ockv::run(&context, args),
        FreonCommand::Ocokr(args) => key::ockv::run_one(&context, args),
        FreonCommand::Ockr(args) => key::ockr::run(&context, args),
        FreonCommand::Ockrw(args) => key::ockrw::run(&context, args),
        FreonCommand::Omkg(args) => om::simple::omkg(&context, args),
        FreonCommand::Ombg(args) => om::simple::ombg(&context, args),
        FreonCommand::Ombr(args) => om::simple::ombr(&context, args),
        FreonCommand::OmEcho(args) => om::echo::run(&context, args),
        FreonCommand::DnEcho(args) => datanode::echo::run(&context, args),
        FreonCommand::Dcg(args) => datanode::chunks::generate(&context, args),
        FreonCommand::Dcv(args) => datanode::chunks::validate(&context, args),
        FreonCommand::Dbp(args) => datanode::blocks::run(&context, args),
        FreonCommand::Randomkeys(args) => randomkeys::run(&context, args),
        FreonCommand::Ork(args) => key::ork::run(&context, args),
        FreonCommand::Ddsg(args) => fs::directories::ddsg(&context, args),
        FreonCommand::Dtsg(args) => fs::directories::dtsg(&context, args),
        FreonCommand::Dfsg(args) => fs::files::generate(&context, args),
        FreonCommand::Dfsv(args) => fs::files::validate(&context, args),
        FreonCommand::Hg(args) => fs::hsync::run(&context, args),
        FreonCommand::Obrwf(args) => om::read_write::files(&context, args),
        FreonCommand::Obrwk(args) => om::read_write::keys(&context, args),
        FreonCommand::Fr(args) => om::clients::read(&context, args),
        FreonCommand::Occ(args) => om::clients::create(&context, args),
        #[cfg(feature = "s3")]
        FreonCommand::S3bg(args) => s3::buckets(&context, &args),
        #[cfg(feature = "s3")]
        FreonCommand::S3kg(args) => s3::objects(&context, args),
        FreonCommand::Limits(args) => limits::run(&args),
    }
}
