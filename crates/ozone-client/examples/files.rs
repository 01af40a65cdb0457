//! Writes a file, appends to it, reads it in two ways, lists its directory with a glob and removes the file:
//! `files CONF_DIR /VOLUME/BUCKET/PATH`.

use ozone_client::OmAddress;
use ozone_client::fs::{CreateOptions, FileWriter, OzoneFileSystem};
use ozone_config::{Configuration, Sources};
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [directory, path] = &std::env::args().skip(1).collect::<Vec<_>>()[..] else {
        return Err("usage: files CONF_DIR /VOLUME/BUCKET/PATH".into());
    };
    let conf =
        Configuration::load(&Sources { directory: Some(directory.into()), ..Sources::default() })?;
    let fs = OzoneFileSystem::rooted(&conf, &OmAddress::default())?;

    let mut out = FileWriter::from(fs.create_file(path, CreateOptions::new(true, true)).await?);
    out.write_all(b"Hello, ").await?;
    out.shutdown().await?;
    let mut out = FileWriter::from(fs.append(path).await?.0);
    out.write_all(b"Ozone!").await?;
    out.shutdown().await?;

    let file = fs.open_file(path).await?;
    println!("{}", String::from_utf8_lossy(&file.read_at(0, 5).await?));
    let (mut reader, mut rest) = (file.reader(), String::new());
    reader.seek(std::io::SeekFrom::End(-6)).await?;
    reader.read_to_string(&mut rest).await?;
    println!("{rest}");

    let (parent, _) = path.rsplit_once('/').unwrap_or_default();
    for found in fs.glob(&format!("{parent}/*")).await? {
        println!("{} has {} bytes", found.path, found.length);
    }
    match fs.trash().put(path).await? {
        Some(target) => println!("moved to {target}"),
        None => println!("deleted: {}", fs.delete(path, false).await?),
    }
    Ok(())
}
