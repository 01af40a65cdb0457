//! Reads the rows of a write before it is applied, so that apply, which is serial, need not wait for the disk.

use om_proto::extended::{CARRIER, Extended};
use om_proto::inode::Action;
use om_proto::{KeyArgs, OmRequest};

use crate::error::Failure;
use crate::namespace::Namespace;

/// Caches the rows along the paths that a log entry names. Errors are ignored, since apply meets them again.
pub fn prefetch(entry: &OmRequest, ns: &Namespace<'_>) {
    let ns = &ns.ahead();
    let agreed = entry.agreed.as_deref().filter(|_| entry.cmd_type() == CARRIER);
    let Some(Extended::ChangeInode(change)) = agreed.and_then(Extended::decode) else {
        return keys(entry, ns);
    };
    let target = match &change.action {
        Some(Action::Rename(rename)) => Some(&rename.to),
        _ => None,
    };
    let _ = paths(ns, (&change.volume, &change.bucket), target.into_iter().chain([&change.path]));
}

/// Caches the rows for a request of Ozone's protocol. `ns` must be a prefetching namespace.
pub(super) fn keys(request: &OmRequest, ns: &Namespace<'_>) {
    let rename = request.rename_key_request.as_ref();
    let named = [
        request.create_key_request.as_ref().map(|it| &it.key_args),
        request.create_file_request.as_ref().map(|it| &it.key_args),
        request.create_directory_request.as_ref().map(|it| &it.key_args),
        request.commit_key_request.as_ref().map(|it| &it.key_args),
        request.delete_key_request.as_ref().map(|it| &it.key_args),
        rename.map(|it| &it.key_args),
    ];
    if let Some(KeyArgs { volume_name, bucket_name, key_name, .. }) =
        named.into_iter().flatten().next()
    {
        let target = rename.map(|it| &it.to_key_name);
        let _ = paths(ns, (volume_name, bucket_name), target.into_iter().chain([key_name]));
    }
}

fn paths<'a>(
    ns: &Namespace<'_>,
    (volume, bucket): (&str, &str),
    mut names: impl Iterator<Item = &'a String>,
) -> Result<(), Failure> {
    let bucket = ns.bucket(volume, bucket)?;
    names.try_for_each(|name| bucket.walk(ns, name, false).map(drop))
}
