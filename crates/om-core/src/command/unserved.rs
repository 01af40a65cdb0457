//! Entries of the log that a Java Ozone Manager carries out and this one cannot.
//!
//! To pass over one would leave rows that contradict the log, so a member that meets such an entry stops in front of it. What Java
//! Ozone rejects when it applies the entry is not among them: that is rejected here too.

use om_proto::{OmRequest, Type};

use crate::request_type::{self, Route};

/// What it is, if `request` is such an entry.
pub fn unserved(request: &OmRequest) -> Option<String> {
    let Ok(kind) = Type::try_from(request.cmd_type) else {
        return Some(format!("a request of the unknown type {}", request.cmd_type));
    };
    (request_type::of(kind).route == Route::JavaOnly).then(|| kind.as_str_name().to_owned())
}
