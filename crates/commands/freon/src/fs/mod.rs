//! Loads on `ofs://` and `o3fs://` (`HadoopBaseFreonGenerator`).

pub mod directories;
pub mod files;
pub mod hsync;

use clap::Args;
use ozone_client::OmAddress;
use ozone_client::fs::OzoneFileSystem;
use ozone_config::Configuration;

use crate::content::Content;
use crate::{FreonError, key};

/// Where a load on a file system goes.
#[derive(Args, Debug)]
pub struct PathOptions {
    /// Directory, as ofs://OM/VOLUME/BUCKET/… or o3fs://BUCKET.VOLUME[.OM]/…
    #[arg(short = 'r', long, alias = "rpath", value_name = "rootPath")]
    #[arg(default_value = "o3fs://bucket1.vol1")]
    path: String,
}

/// A directory and its file system.
pub(crate) struct Root {
    pub fs: OzoneFileSystem,
    /// Without a trailing slash.
    pub path: String,
}

impl Root {
    /// Opens the file system of a URI. A path without a scheme belongs to `fs.defaultFS`.
    pub async fn open(conf: &Configuration, uri: &str) -> Result<Self, FreonError> {
        let default = conf.string("fs.defaultFS", "file:///")?;
        let Some(Location { om, bucket, path }) = Location::parse(uri, &default) else {
            return Err(FreonError::Usage(format!(
                "The path must be ofs://OM/VOLUME/BUCKET/… or o3fs://BUCKET.VOLUME[.OM]/…, got '{uri}'"
            )));
        };
        let fs = match bucket {
            Some((volume, bucket)) => OzoneFileSystem::in_bucket(conf, &om, volume, bucket).await?,
            None => OzoneFileSystem::rooted(conf, &om)?,
        };
        Ok(Self { fs, path })
    }

    /// The absolute path of `name` below the directory.
    pub fn child(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    /// The content of files of `size` bytes that repeats after `buffer` bytes.
    pub fn content(&self, size: u64, buffer: usize) -> Content {
        Content::new(size, buffer, self.chunk_bytes())
    }

    /// Creates or replaces a file.
    pub async fn write(&self, path: &str, content: &Content) -> Result<(), FreonError> {
        let mut writer = self.fs.create(path, content.size(), true).await?;
        key::write(&mut writer, content, self.chunk_bytes()).await?;
        Ok(writer.close().await?)
    }

    fn chunk_bytes(&self) -> usize {
        self.fs.client().settings().blocks.chunk_bytes
    }
}

#[derive(PartialEq, Debug)]
struct Location<'a> {
    om: OmAddress,
    /// Volume and bucket of `o3fs`.
    bucket: Option<(&'a str, &'a str)>,
    path: String,
}

impl<'a> Location<'a> {
    fn parse(uri: &'a str, default: &'a str) -> Option<Self> {
        let split = |uri: &'a str| {
            let (scheme, rest) = uri.split_once("://")?;
            let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
            Some((scheme, authority, path))
        };
        let (scheme, authority, path) = match uri.strip_prefix('/') {
            // Without such a file system, it belongs to the configured Ozone Manager, as in `ozone fs`.
            Some(path) => match split(default) {
                Some((scheme @ ("ofs" | "o3fs"), authority, _)) => (scheme, authority, path),
                _ => ("ofs", "", path),
            },
            None => split(uri)?,
        };
        let (bucket, om) = match scheme {
            "ofs" => (None, OmAddress::from_authority(authority)?),
            "o3fs" => {
                let (bucket, volume, om) = OmAddress::split_bucket_authority(authority)?;
                (Some((volume, bucket)), om)
            }
            _ => return None,
        };
        let names = path.split('/').filter(|name| !name.is_empty());
        Some(Self { om, bucket, path: names.flat_map(|name| ["/", name]).collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uri_names_the_ozone_managers_the_bucket_and_the_directory() {
        let parse = |uri| Location::parse(uri, "ofs://service/");
        let at = |om, bucket, path: &str| Some(Location { om, bucket, path: path.to_owned() });
        let named = |host: &str, port| OmAddress::Named(host.to_owned(), port);
        assert_eq!(parse("o3fs://b.v"), at(OmAddress::Configured, Some(("v", "b")), ""));
        assert_eq!(
            parse("o3fs://b.v.h.x:1/d//e/"),
            at(named("h.x", Some(1)), Some(("v", "b")), "/d/e")
        );
        assert_eq!(parse("/v/b"), at(named("service", None), None, "/v/b"));
        assert_eq!(Location::parse("/v/b", "file:///"), at(OmAddress::Configured, None, "/v/b"));
        for wrong in ["file:///tmp", "o3fs://bucket", "ofs://h:port/v", "relative"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
