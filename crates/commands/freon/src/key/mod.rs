//! Loads of keys with data: Ozone Manager and datanodes.

pub mod ockg;
pub mod ockr;
pub mod ockrw;
pub mod ockv;
pub mod ork;

use md5::{Digest, Md5};
use ozone_client::key::{KeyWriter, NewKey};
use ozone_client::{ClientError, OzoneClient};

use crate::content::Content;
use crate::engine::Plan;
use crate::options::BucketOptions;

/// Characters of a digest that make a name.
const DIGEST_CHARS: usize = 7;

/// Sets the default volume and bucket that `ork` and `ockrw` share.
fn range_defaults(option: clap::Arg) -> clap::Arg {
    match option.get_id().as_str() {
        "volume" => option.default_value("ockrwvolume"),
        "bucket" => option.default_value("ockrwbucket"),
        _ => option,
    }
}

/// The name of a key by the digest of its number (`KeyGeneratorUtil`).
fn hashed_name(plan: &Plan, number: u64) -> String {
    let digest = hex::encode(Md5::digest(number.to_string()));
    format!("{}/{}", plan.prefix, &digest[..DIGEST_CHARS])
}

/// Creates a key with this content.
pub(crate) async fn put(
    client: &OzoneClient,
    target: &BucketOptions,
    key: &str,
    new: NewKey,
    content: &Content,
) -> Result<(), ClientError> {
    let new = NewKey { size: content.size(), ..new };
    let mut writer = client.create_key(&target.volume, &target.bucket, key, new).await?;
    write(&mut writer, content, client.settings().blocks.chunk_bytes).await?;
    writer.close().await
}

/// Writes all of the content in pieces of a chunk, which the writer passes on uncopied.
pub(crate) async fn write(
    writer: &mut KeyWriter,
    content: &Content,
    chunk_bytes: usize,
) -> Result<(), ClientError> {
    let mut offset = 0;
    while let Some(piece) = content.piece(offset, chunk_bytes) {
        offset += piece.len() as u64;
        writer.write(piece).await?;
    }
    Ok(())
}
