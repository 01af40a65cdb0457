//! `ozone sh bucket permissions list`: the modes that restrict access to a bucket's files.

use om_proto::inode::Permission;
use ozone_cli::failure::Failure;
use ozone_client::fs::{FsSettings, OzoneFileSystem};

use super::Session;
use super::bucket::{AddressArg, find, open};

/// Prints the mode, owner, group and path of everything whose mode is not open to all.
pub(super) fn list(session: &Session, at: &AddressArg) -> Result<(), Failure> {
    let (client, address) = open(session, at)?;
    let root = Some((address.volume.as_str(), address.bucket.as_str()));
    let fs = OzoneFileSystem::with_client(client.clone(), FsSettings::default(), root);
    let failed = |error: ozone_client::fs::FsError| Failure::new(error.to_string());
    session.block_on(async {
        find(&client, &address).await?;
        let mut left = vec![("/".to_owned(), true)];
        while let Some((path, is_directory)) = left.pop() {
            let stored = fs.restricting_permission(&path).await.map_err(failed)?;
            let (kind, open) = if is_directory { ('d', 0o777) } else { ('-', 0o666) };
            if let Some(it) = stored.as_deref().map(Permission::parse)
                && (open & !it.mode != 0 || it.is_sticky() || !it.acl.is_empty())
            {
                session.print(&format!(
                    "{kind}{}\t{}\t{}\t{path}",
                    it.symbols(),
                    it.owner,
                    it.group
                ))?;
            }
            if is_directory {
                let entries = fs.list(&path).await.map_err(failed)?;
                left.extend(entries.into_iter().rev().map(|it| (it.path, it.is_directory)));
            }
        }
        Ok(())
    })
}
