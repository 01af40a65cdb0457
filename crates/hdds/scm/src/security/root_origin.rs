//! Decides which SCM creates the root CA certificate when no SCM has one.

use hdds_security::certificate::{about, from_pem};
use ozone_db::{DbError, Range, Store};
use scm_core::ledger::sequence;
use scm_core::{Ledger, tables};

use super::signers::Chain;

const FIRST_ROOT_SERIAL: u64 = 1;

/// The facts at startup that decide whether this SCM creates a root CA.
pub struct RootOrigin {
    /// Whether this SCM created the cluster.
    pub(super) is_first: bool,
    /// Whether this SCM replaces the first SCM, which has left the group. It does so as the only
    /// member or, in a cluster that becomes secure, as the member with the lowest id.
    pub(super) stands_in: bool,
    /// The root certificates in `scm.db`. They stay trusted if a restored SCM has to create a new
    /// root.
    pub(super) roots: Chain,
    /// The serial number for a new root. The next number is for this SCM's certificate, and a
    /// restore has skipped both.
    pub(super) root_serial: u64,
}

impl RootOrigin {
    /// # Errors
    /// The tables cannot be read.
    pub fn read(
        store: &dyn Store,
        ledger: &Ledger,
        own: &str,
        first: &str,
        voters: &[String],
    ) -> Result<Self, DbError> {
        let rows = tables::SCM_CERTIFICATES.rows(store, Range::ALL)?;
        let roots: Chain = rows
            .iter()
            .flat_map(|(_, pem)| from_pem(&String::from_utf8_lossy(pem)).unwrap_or_default())
            .filter(|certificate| about(certificate).is_ok_and(|it| it.subject == it.issuer))
            .collect();
        let is_lowest = voters.iter().min().is_some_and(|lowest| lowest == own);
        let is_first_gone = !voters.iter().any(|voter| voter == first);
        let last_serial = ledger.last_id(sequence::CERTIFICATE_ID).cast_unsigned();
        Ok(Self {
            is_first: own == first,
            stands_in: is_lowest && is_first_gone && (voters.len() == 1 || roots.is_empty()),
            root_serial: if roots.is_empty() && !ledger.has_lost_history() {
                FIRST_ROOT_SERIAL
            } else {
                last_serial.saturating_sub(1)
            },
            roots,
        })
    }
}
