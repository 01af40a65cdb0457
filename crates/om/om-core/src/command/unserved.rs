//! Detects log entries that Java Ozone applies and Ozonide cannot.
//!
//! Skipping one would leave rows that contradict the log, so a member stops before such an entry.
//! Entries that Java Ozone rejects during apply are not among them: Ozonide rejects them too.

use om_proto::{OmRequest, Type};

use crate::rules::request_type::{self, Route};

/// Describes the request if it is a log entry that Ozonide cannot apply.
pub fn unserved(request: &OmRequest) -> Option<String> {
    let Ok(kind) = Type::try_from(request.cmd_type) else {
        return Some(format!("a request of the unknown type {}", request.cmd_type));
    };
    // Java Ozone checks this condition since 2.3, and ignored it before. An entry does not say which release has logged it.
    let delete = request.delete_key_request.as_ref().filter(|_| request.agreed.is_none());
    if delete.is_some_and(|it| {
        it.key_args.expected_e_tag.is_some() && it.key_args.delete_if_etag.is_none()
    }) {
        return Some("DeleteKey with an expected ETag".to_owned());
    }
    (request_type::of(kind).route == Route::JavaOnly).then(|| kind.as_str_name().to_owned())
}
