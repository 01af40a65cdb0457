//! The HTTP layer: request limits, body decoding, validation, and the routing of requests to
//! operations.

pub(crate) mod adapter;
pub(crate) mod body_limits;
pub(crate) mod body_sum;
pub(crate) mod checksum_elements;
pub(crate) mod checksums;
pub(crate) mod chunked;
pub(crate) mod conditions;
pub(crate) mod context;
pub(crate) mod cors;
mod cross_site;
pub(crate) mod domains;
pub(crate) mod error_response;
pub(crate) mod errors;
pub(crate) mod headers;
pub(crate) mod keep_alive;
pub(crate) mod location;
pub(crate) mod memory_budget;
pub(crate) mod operation;
pub(crate) mod part_checksums;
pub(crate) mod post_object;
pub(crate) mod query;
pub(crate) mod rate_limit;
pub(crate) mod server;
pub(crate) mod sha256;
pub(crate) mod signed_body;
pub(crate) mod websites;
pub(crate) mod xml;
pub(crate) mod xml_schema;
