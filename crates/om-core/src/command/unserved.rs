//! Entries of the log that a Java Ozone Manager carries out and this one cannot.
//!
//! To pass over one would leave rows that contradict the log: blocks of a snapshot that was never made
//! would be reclaimed. Whoever meets such an entry stops in front of it. What Java Ozone refuses itself
//! when it applies the entry is not among them: that is refused here, too.

use om_proto::{OmRequest, Type};

use crate::request_type::{self, Route};

/// What it is, if `request` is such an entry.
pub fn unserved(request: &OmRequest) -> Option<String> {
    let Ok(kind) = Type::try_from(request.cmd_type) else {
        return Some(format!("a request of the unknown type {}", request.cmd_type));
    };
    let name = kind.as_str_name();
    let of_snapshot = match kind {
        Type::PurgeKeys => {
            request.purge_keys_request.as_ref().and_then(|body| body.snapshot_table_key.as_ref())
        }
        Type::PurgeDirectories => request
            .purge_directories_request
            .as_ref()
            .and_then(|body| body.snapshot_table_key.as_ref()),
        _ => None,
    };
    if let Some(snapshot) = of_snapshot {
        return Some(format!("{name} in the snapshot {snapshot}"));
    }
    (request_type::of(kind).route == Route::JavaOnly).then(|| name.to_owned())
}
