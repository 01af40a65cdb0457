//! Commands that move data: `put`, `get`, `cat`, `cp`, `rewrite`.
//!
//! Files are read and written by the thread of the command; the network has its own.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use hdds_types::ReplicationConfig;
use om_proto::s3::Property;
use ozone_cli::address::{Address, Kind};
use ozone_cli::failure::Failure;
use ozone_cli::outfile::{Existing, OutFile};
use ozone_cli::output::stderr_line;
use ozone_cli::progress::Progress;
use ozone_client::fs::configured_umask;
use ozone_client::key::{Condition, KeyReader, KeyWriter, NewKey, gdpr};
use ozone_client::{Bucket, OzoneClient};
use sha2::{Digest, Sha256};

use super::super::{Session, bucket};
use super::{AddressArg, CopyArgs, GetArgs, PutArgs, RewriteArgs, open};
use crate::sh::options::ReplicationOptions;

/// Bytes read at once for a checksum.
const HASH_BUFFER_BYTES: usize = 1 << 20;

pub fn put(session: &Session, args: PutArgs) -> Result<(), Failure> {
    args.replication.check()?;
    let (client, address) = open(session, &args.at)?;
    if session.verbose {
        session.print(&format!("File sha256 checksum : {}", sha256(&args.file)?))?;
    }
    let replication = args.replication.given_or_configured(session)?;
    session.block_on_transfer(async {
        let bucket = bucket::find(&client, &address).await?;
        if session.verbose {
            session.print("API: async")?;
        }
        let mut new = new_key(session, &bucket, replication)?;
        if let Some(generation) = args.expected_generation {
            let positive = u64::try_from(generation).ok().filter(|number| *number > 0);
            new.expected_generation = Some(positive.ok_or_else(|| {
                Failure::new(format!("expectedGeneration must be positive, but was {generation}"))
            })?);
        }
        put_file(&client, &address, &args.file, new).await
    })
}

/// What a key of this bucket is like.
pub fn new_key(
    session: &Session,
    bucket: &Bucket,
    replication: Option<ReplicationConfig>,
) -> Result<NewKey, Failure> {
    let metadata = bucket.umask_metadata(configured_umask(&session.conf)?);
    let mut new = NewKey { replication, metadata, ..Default::default() };
    if gdpr::is_on(&bucket.metadata) {
        new.metadata.insert(gdpr::FLAG.to_owned(), true.to_string());
    }
    Ok(new)
}

pub async fn put_file(
    client: &OzoneClient,
    address: &Address,
    path: &Path,
    new: NewKey,
) -> Result<(), Failure> {
    let mut file = File::open(path).map_err(|e| Failure::file(path, &e))?;
    let found = file.metadata().map_err(|e| Failure::file(path, &e))?;
    if found.is_dir() {
        return Err(Failure::file(path, &io::ErrorKind::IsADirectory.into()));
    }
    let size = found.len();
    let new = NewKey { size, ..new };
    let mut writer = client.create_key(&address.volume, &address.bucket, &address.key, new).await?;
    let chunk = client.settings().blocks.chunk_bytes;
    send_file(&mut file, path, &mut writer, size, chunk, address).await?;
    writer.close().await.map_err(|error| Failure::about(&address.key_path(), error))
}

async fn send_file(
    file: &mut File,
    path: &Path,
    writer: &mut KeyWriter,
    size: u64,
    chunk_bytes: usize,
    address: &Address,
) -> Result<(), Failure> {
    let progress = Progress::new(size, "put");
    loop {
        let chunk = read_chunk(file, chunk_bytes).map_err(|e| Failure::file(path, &e))?;
        if chunk.is_empty() {
            return Ok(());
        }
        let length = chunk.len() as u64;
        let written = writer.write(chunk).await;
        written.map_err(|error| Failure::about(&address.key_path(), error))?;
        progress.add(length);
    }
}

/// Reads until the chunk is full or the file ends.
fn read_chunk(file: &mut File, bytes: usize) -> io::Result<Bytes> {
    let mut chunk = BytesMut::with_capacity(bytes);
    let mut taken = file.take(bytes as u64);
    let mut buffer = [0; 64 << 10];
    loop {
        match taken.read(&mut buffer) {
            Ok(0) => return Ok(chunk.freeze()),
            Ok(count) => chunk.extend_from_slice(&buffer[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

pub fn get(session: &Session, args: &GetArgs) -> Result<(), Failure> {
    let (client, address) = open(session, &args.at)?;
    let mut path = args.file.clone();
    if path.is_dir() {
        path = join(&path, &address.key)?;
    }
    if path.exists() && !args.force {
        return Err(Failure::new(format!(
            "{} exists. Download would overwrite an existing file. Aborting.",
            path.display()
        )));
    }
    let existing = if args.force { Existing::Replace } else { Existing::Keep };
    let is_file = session.block_on_transfer(async {
        bucket::find(&client, &address).await?;
        let mut reader = client.read_key(&address.volume, &address.bucket, &address.key).await?;
        let failed = |error: io::Error| Failure::file(&path, &error);
        if let Some(parent) = path.parent().filter(|parent| parent.starts_with(&args.file)) {
            fs::create_dir_all(parent).map_err(failed)?;
        }
        let mut file = OutFile::create(&path, existing).map_err(failed)?;
        receive(&mut reader, &mut file, &path, "get").await?;
        let is_file = file.is_file();
        file.finish().map_err(failed)?;
        Ok(is_file)
    })?;
    if session.verbose && is_file {
        session.print(&format!("Downloaded file sha256 checksum : {}", sha256(&path)?))?;
    }
    Ok(())
}

/// A key with slashes keeps them below the directory, also a leading one; none leads out of it.
pub fn join(directory: &Path, key: &str) -> Result<PathBuf, Failure> {
    if key.split('/').any(|part| part == "..") {
        let place = directory.display();
        return Err(Failure::new(format!(
            "{key} would be written outside {place}: specify a file name instead"
        )));
    }
    Ok(directory.join(key.trim_start_matches('/')))
}

pub async fn receive(
    reader: &mut KeyReader,
    out: &mut impl Write,
    name: &Path,
    verb: &'static str,
) -> Result<(), Failure> {
    let progress = Progress::new(reader.length(), verb);
    let failed = |error: io::Error| Failure::file(name, &error);
    while let Some(piece) = next(reader).await? {
        out.write_all(&piece).map_err(failed)?;
        progress.add(piece.len() as u64);
    }
    out.flush().map_err(failed)
}

/// The next piece of a key, or why that key cannot be read.
async fn next(reader: &mut KeyReader) -> Result<Option<Bytes>, Failure> {
    match reader.next().await {
        Ok(piece) => Ok(piece),
        Err(error) => {
            let key = &reader.key().summary;
            Err(Failure::about(&format!("/{}/{}/{}", key.volume, key.bucket, key.name), error))
        }
    }
}

pub fn cat(session: &Session, args: &AddressArg) -> Result<(), Failure> {
    let (client, address) = open(session, args)?;
    session.block_on_transfer(async {
        bucket::find(&client, &address).await?;
        let mut reader = client.read_key(&address.volume, &address.bucket, &address.key).await?;
        let mut out = io::stdout().lock();
        // A bar would be drawn over what a terminal shows.
        let verb = if out.is_terminal() { None } else { Some("cat") };
        match verb {
            Some(verb) => receive(&mut reader, &mut out, Path::new("standard output"), verb).await,
            None => {
                while let Some(piece) = next(&mut reader).await? {
                    out.write_all(&piece)?;
                }
                Ok(out.flush()?)
            }
        }
    })
}

pub fn copy(session: &Session, args: &CopyArgs) -> Result<(), Failure> {
    args.replication.check()?;
    let address = session.address(&args.keys.address, Kind::Bucket, 0)?;
    let client = session.client(&address)?;
    let (from, to) = (&args.keys.from, &args.keys.to);
    session.block_on_transfer(async {
        let bucket = bucket::find(&client, &address).await?;
        let replication = args.replication.given_or_configured(session)?;
        let key = client.key(&address.volume, &address.bucket, from, false).await?;
        let length = key.summary.data_size;
        let mut reader = client.verifying().read_with_ciphertext(key, 0, length).await?;
        let mut metadata = client.metadata_with_parts(reader.key()).await?;
        // The Ozone Manager would drop the others, but first ask for the right to set them.
        metadata.retain(|name, _| Property::of_metadata(name).is_none_or(Property::is_copied));
        gdpr::forget_secret(&mut metadata);
        let like = new_key(session, &bucket, replication)?;
        metadata.extend(like.metadata);
        // No client could remove both layers.
        if om_proto::object::is_encrypted(metadata.keys()) {
            metadata.remove(gdpr::FLAG);
        }
        let new = NewKey { size: reader.length(), metadata, ..like };
        let (volume, tags) = (&address.volume, reader.key().tags.clone());
        let opened = client.create_key_if(volume, &address.bucket, to, new, tags, Condition::None);
        let mut writer = opened.await?;
        pass(&mut reader, &mut writer).await?;
        writer.close().await?;
        if session.verbose {
            session.print(&format!("Copy Key : {from} to {to}"))?;
        }
        Ok(())
    })
}

pub fn rewrite(session: &Session, args: RewriteArgs) -> Result<(), Failure> {
    let options = ReplicationOptions::from(args.replication);
    options.check()?;
    let (client, address) = open(session, &args.at)?;
    session.block_on_transfer(async {
        bucket::find(&client, &address).await?;
        let (volume, bucket, name) = (&address.volume, &address.bucket, &address.key);
        let mut key = client.key(volume, bucket, name, false).await?;
        // The response names the source of a link, and a policy may name the link.
        key.summary.volume.clone_from(volume);
        key.summary.bucket.clone_from(bucket);
        let wanted = options.given_or_configured(session)?;
        let Some(wanted) = wanted.filter(|wanted| Some(*wanted) != key.summary.replication) else {
            let now = key.summary.replication.map(|now| now.to_string()).unwrap_or_default();
            stderr_line!("Replication unchanged: {now}");
            return Ok(());
        };
        let mut writer = client.rewrite_key(&key, wanted).await?;
        let length = key.summary.data_size;
        let mut reader = client.verifying().read_with_ciphertext(key, 0, length).await?;
        pass(&mut reader, &mut writer).await?;
        Ok(writer.close().await?)
    })
}

async fn pass(reader: &mut KeyReader, writer: &mut KeyWriter) -> Result<(), Failure> {
    let progress = Progress::new(reader.length(), "copy");
    while let Some(piece) = next(reader).await? {
        let length = piece.len() as u64;
        writer.write(piece).await?;
        progress.add(length);
    }
    Ok(())
}

fn sha256(path: &Path) -> Result<String, Failure> {
    let failed = |error: io::Error| Failure::file(path, &error);
    let mut file = File::open(path).map_err(failed)?;
    let mut hash = Sha256::new();
    let mut buffer = vec![0; HASH_BUFFER_BYTES];
    loop {
        match file.read(&mut buffer).map_err(failed)? {
            0 => return Ok(hex::encode(hash.finalize())),
            count => hash.update(&buffer[..count]),
        }
    }
}
