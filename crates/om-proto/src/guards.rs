//! The guards of S3 access (access control, single account) that the Ozone Managers store, and how a process combines them with its own setting.

pub use crate::schemas::guards::{Advertisement, Change, Guards, Listed, Query, Response};

/// The prefix of the `clientId` with which a gateway looks up a bucket for the request of a user.
pub const BUCKET_LOOKUP: &str = "gateway:";

/// What a gateway or console enforces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Mode {
    /// Signatures are verified, and buckets are private.
    pub access_control: bool,
    /// The users of the S3 volume belong to one account.
    pub single_account: bool,
}

impl Guards {
    /// The mode of a process whose `ozonide.s3.access.control` is `setting`. No setting overrides a single account.
    pub fn mode(&self, setting: Option<bool>) -> Mode {
        let single_account = self.single_account();
        let access_control = single_account || setting.unwrap_or(self.access_control());
        Mode { access_control, single_account }
    }

    /// Returns the change that enables the guards that `other` has and `self` lacks; `None` if there are none.
    pub fn lacking(&self, other: &Self) -> Option<Change> {
        let change = Change {
            access_control: (other.access_control() && !self.access_control()).then_some(true),
            single_account: (other.single_account() && !self.single_account()).then_some(true),
            ..Change::default()
        };
        (change != Change::default()).then_some(change)
    }
}

impl Advertisement {
    /// The bytes for a heartbeat.
    pub fn encoded(access_control: Option<bool>, is_secure: bool) -> Vec<u8> {
        prost::Message::encode_to_vec(&Self { access_control, is_secure })
    }
}

impl Change {
    /// The parameters for the audit log.
    pub fn audited(&self) -> String {
        let parameters = [
            self.access_control.map(|is_on| format!("accessControl={is_on}")),
            self.single_account.map(|is_on| format!("singleAccount={is_on}")),
            self.administrator.as_ref().map(|name| format!("administrator={name}")),
        ];
        parameters.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}
