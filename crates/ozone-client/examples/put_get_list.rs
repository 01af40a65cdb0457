//! Writes a key to an existing bucket, reads it back and lists the bucket (`docs/clients/rust.md`).

use std::error::Error;
use std::io::Write;

use bytes::Bytes;
use ozone_client::key::NewKey;
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::{Configuration, Sources};

const KEY: &str = "hello.txt";
const PAGE_KEYS: u32 = 1000;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, volume, bucket] = &arguments[..] else {
        return Err("usage: put_get_list CONF_DIR VOLUME BUCKET".into());
    };

    // The client connects on first use.
    let sources = Sources { directory: Some(directory.into()), ..Sources::default() };
    let client = OzoneClient::new(&Configuration::load(&sources)?, &OmAddress::Configured)?;

    // The key becomes visible when `close` commits it.
    let data = Bytes::from_static(b"Hello, Ozone!\n");
    let new = NewKey { size: data.len() as u64, ..NewKey::default() };
    let mut writer = client.create_key(volume, bucket, KEY, new).await?;
    writer.write(data).await?;
    writer.close().await?;

    let mut reader = client.read_key(volume, bucket, KEY).await?;
    while let Some(bytes) = reader.next().await? {
        std::io::stdout().write_all(&bytes)?;
    }

    // Each page starts after the last key of the previous one.
    let bucket = client.bucket(volume, bucket).await?;
    let mut last: Option<String> = None;
    loop {
        let (keys, has_more) = client.list_keys(&bucket, "", last.as_deref(), PAGE_KEYS).await?;
        for key in keys {
            println!("{:>10} {}", key.data_size, key.name);
            last = Some(key.name);
        }
        if !has_more {
            return Ok(());
        }
    }
}
