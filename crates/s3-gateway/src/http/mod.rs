//! The HTTP side: limits, request bodies, and the way of a request to its operation.

pub(crate) mod body_limits;
pub(crate) mod checksums;
pub(crate) mod chunked;
pub(crate) mod conditions;
pub(crate) mod cors;
pub(crate) mod errors;
pub(crate) mod expect_continue;
pub(crate) mod memory_budget;
pub(crate) mod part_checksums;
pub(crate) mod post_object;
pub(crate) mod rate_limit;
pub(crate) mod server;
pub(crate) mod signed_body;
pub(crate) mod unsupported;
pub(crate) mod websites;
