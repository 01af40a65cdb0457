//! The values of Ozonide's own tables, which `proto/ozonide/om_rows.proto` defines.

pub(crate) use crate::rows::schemas::om_rows::Converted;
pub use crate::rows::schemas::om_rows::{
    BlockReferences, BucketState, Pin, Reservation, RowChange,
};
