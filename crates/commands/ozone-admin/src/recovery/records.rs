//! The Ozone Managers' records of when the last protection of a backup expires, which outlive SCM.
//!
//! A backup has a majority of the members record its protection. So any majority that has records includes one that knows of it.

use cluster_status::Prober;
use om_proto::recovery::ProtectionRecord;
use ozone_client::user;
use ozone_config::Configuration;

use crate::fsck::Target;

/// The record of each member; `None` if it has none or did not respond.
pub(crate) struct Records {
    until_ms: Vec<Option<u64>>,
    /// Whether any member keeps a record. Java Ozone and earlier releases do not.
    pub are_supported: bool,
}

impl Records {
    /// Has all members update their records from SCM, and collects them.
    pub async fn collect(conf: &Configuration, target: &Target) -> anyhow::Result<Self> {
        let prober = Prober::new(conf, &user::current())?;
        let responses = Box::pin(prober.record_protections(target.om_service.as_deref())).await?;
        let records: Vec<Option<ProtectionRecord>> =
            responses.into_iter().map(|it| it.ok().flatten()).collect();
        Ok(Self {
            are_supported: records.iter().any(Option::is_some),
            until_ms: records.into_iter().map(|it| it?.until_ms).collect(),
        })
    }

    /// The latest time that any member has recorded.
    pub fn latest_ms(&self) -> Option<u64> {
        self.until_ms.iter().flatten().copied().max()
    }

    /// Whether most members have recorded `time_ms` or a later time.
    pub fn majority_has(&self, time_ms: u64) -> bool {
        2 * self.until_ms.iter().filter(|it| **it >= Some(time_ms)).count() > self.until_ms.len()
    }
}
