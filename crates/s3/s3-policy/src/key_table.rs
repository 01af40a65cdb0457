//! The table of condition keys: which requests have each key, and with which values.
//!
//! Loading, validation and `docs/reference/condition-keys.md` all come from it. `tests/s3/test_denies.py` reads that page, and sends
//! a request for each row that a Deny on it must stop. So a new key needs a row here and a request there.

use self::Values::{
    Address, Bool, ByCaller, Date, EpochTime, Number, OneOf, PrincipalArn, Text, TlsVersion,
};
use crate::claims;

/// The kind of policy in which a condition key, variable or principal appears.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    Bucket,
    /// The policy of a user, a group, an access key or its session.
    User,
    /// The policy of a role or of its session.
    Role,
    Trust,
}

/// Who sends a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Caller {
    Anonymous,
    User,
    /// A session of a role.
    Role,
    /// The bearer of a provider's token, who wants to assume a role.
    Token,
}

impl Place {
    pub const ALL: [Self; 4] = [Self::Bucket, Self::User, Self::Role, Self::Trust];

    /// The callers for whose requests this kind of policy is evaluated.
    pub fn callers(self) -> &'static [Caller] {
        match self {
            Self::Bucket => &[Caller::Anonymous, Caller::User, Caller::Role],
            Self::User => &[Caller::User],
            Self::Role => &[Caller::Role],
            Self::Trust => &[Caller::User, Caller::Role, Caller::Token],
        }
    }
}

impl Caller {
    pub fn plural(self) -> &'static str {
        match self {
            Self::Anonymous => "anonymous clients",
            Self::User => "users",
            Self::Role => "roles",
            Self::Token => "web identities",
        }
    }
}

/// The values that a request can have for a key.
#[derive(Clone, Copy)]
pub(crate) enum Values {
    Text,
    OneOf(&'static [&'static str]),
    ByCaller(fn(Caller) -> &'static str),
    Bool,
    Number,
    Date,
    EpochTime,
    Address,
    PrincipalArn,
    TlsVersion,
}

/// A row of [`KEYS`].
#[derive(Clone, Copy)]
pub(crate) struct Key {
    /// A final `*` stands for the name of a tag or the rest of a header's name.
    pub name: &'static str,
    pub values: Values,
    /// The kinds of policy that may contain the key.
    pub places: &'static [Place],
    /// The callers whose requests can have the key.
    pub callers: &'static [Caller],
    /// Patterns of the actions whose requests can have the key. An empty list stands for all actions.
    pub actions: &'static [&'static str],
    pub is_variable: bool,
}

const EVERYBODY: &[Caller] = &[Caller::Anonymous, Caller::User, Caller::Role, Caller::Token];
const SIGNERS: &[Caller] = &[Caller::User, Caller::Role];
const ROLES: &[Caller] = &[Caller::Role];

const fn global(name: &'static str, values: Values) -> Key {
    Key { name, values, places: &Place::ALL, callers: EVERYBODY, actions: &[], is_variable: false }
}

const fn s3(name: &'static str, values: Values, actions: &'static [&'static str]) -> Key {
    Key { places: &[Place::Bucket, Place::User, Place::Role], actions, ..global(name, values) }
}

const fn of_role(name: &'static str) -> Key {
    Key { places: &[Place::Role], ..global(name, Text) }
}

const fn of_trust(name: &'static str) -> Key {
    Key { places: &[Place::Trust], ..global(name, Text) }
}

impl Key {
    const fn of(self, callers: &'static [Caller]) -> Self {
        Self { callers, ..self }
    }

    const fn variable(self) -> Self {
        Self { is_variable: true, ..self }
    }

    fn matches(&self, key: &str) -> bool {
        let Some(prefix) = self.name.strip_suffix('*') else {
            return self.name.eq_ignore_ascii_case(key);
        };
        key.len() > prefix.len()
            && key.get(..prefix.len()).is_some_and(|it| it.eq_ignore_ascii_case(prefix))
    }
}

/// The value of `aws:PrincipalType`.
pub(crate) fn principal_type(caller: Caller) -> &'static str {
    match caller {
        Caller::Anonymous | Caller::Token => "Anonymous",
        Caller::User => "User",
        Caller::Role => "AssumedRole",
    }
}

const ANY: &[&str] = &[];
pub(crate) const LISTINGS: &[&str] = &["s3:listbucket*"];
const WRITES: &[&str] = &["s3:putobject*"];
const STORES: &[&str] = &["s3:putobject*", "s3:replicateobject"];
const LOCKS: &[&str] = &["s3:putobject*", "s3:bypassgovernanceretention"];
const ACLS: &[&str] = &["s3:putobject*", "s3:putbucketacl", "s3:createbucket"];
const OBJECTS: &[&str] =
    &["s3:???object*", "s3:deleteobject*", "s3:restoreobject", "s3:bypassgovernanceretention"];
const CUSTOMER_KEYS: &[&str] = &["s3:???object*", "s3:listmultipartuploadparts"];
const OWNERSHIP: &[&str] = &["s3:createbucket", "s3:putbucketownershipcontrols"];

const CANNED_ACLS: Values = OneOf(&[
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
    "log-delivery-write",
]);
const DIRECTIVES: Values = OneOf(&["COPY", "REPLACE"]);
const OWNERSHIPS: Values = OneOf(&["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]);

/// All condition keys except those of a token's claims.
pub(crate) const KEYS: &[Key] = &[
    global("aws:username", Text).of(&[Caller::User]).variable(),
    global("aws:userid", Text).of(SIGNERS).variable(),
    global("aws:PrincipalType", ByCaller(principal_type)).variable(),
    global("aws:PrincipalArn", PrincipalArn).of(SIGNERS),
    global("aws:PrincipalTag/*", Text).of(ROLES).variable(),
    global("aws:TokenIssueTime", Date).of(SIGNERS),
    global("sts:authentication", Bool),
    global("aws:CurrentTime", Date).variable(),
    global("aws:EpochTime", EpochTime).variable(),
    global("aws:SourceIp", Address).variable(),
    global("aws:SecureTransport", Bool).variable(),
    global("aws:Referer", Text).variable(),
    global("aws:UserAgent", Text).variable(),
    of_role("aws:TagKeys"),
    of_role("aws:ResourceTag/*"),
    of_role("s3:BucketTag/*"),
    of_role("s3:ResourceTag/*"),
    of_trust("sts:ExternalId"),
    of_trust("sts:RoleSessionName"),
    of_trust("aws:TagKeys"),
    of_trust("aws:RequestTag/*"),
    of_trust("aws:ResourceTag/*"),
    of_trust("iam:ResourceTag/*"),
    s3("s3:TlsVersion", TlsVersion, ANY),
    s3("s3:authType", OneOf(&["REST-HEADER", "REST-QUERY-STRING", "POST"]), ANY).of(SIGNERS),
    s3("s3:signatureversion", OneOf(&["AWS", "AWS4-HMAC-SHA256"]), ANY).of(SIGNERS),
    s3("s3:if-match", Text, ANY),
    s3("s3:if-none-match", Text, ANY),
    // The key is not allowed in bucket policies, because a bucket that is being created has no policy.
    Key {
        places: &[Place::User, Place::Role],
        ..s3("s3:LocationConstraint", Text, &["s3:createbucket"])
    },
    s3("s3:prefix", Text, LISTINGS).variable(),
    s3("s3:delimiter", Text, LISTINGS),
    s3("s3:max-keys", Number, LISTINGS).variable(),
    s3("s3:VersionId", Text, OBJECTS),
    s3("s3:ExistingObjectTag/*", Text, OBJECTS),
    s3("s3:RequestObjectTag/*", Text, WRITES),
    s3("s3:RequestObjectTagKeys", Text, WRITES),
    s3("s3:object-lock-legal-hold", OneOf(&["ON", "OFF"]), LOCKS),
    s3("s3:object-lock-mode", OneOf(&["GOVERNANCE", "COMPLIANCE"]), LOCKS),
    s3("s3:object-lock-remaining-retention-days", Number, LOCKS),
    s3("s3:object-lock-retain-until-date", Date, LOCKS),
    s3("s3:x-amz-acl", CANNED_ACLS, ACLS).variable(),
    s3("s3:x-amz-bucket-object-lock-enabled", Text, ANY),
    s3("s3:x-amz-bypass-governance-retention", Text, ANY),
    s3("s3:x-amz-checksum-*", Text, ANY),
    s3("s3:x-amz-content-sha256", Text, ANY),
    s3("s3:x-amz-copy-source", Text, WRITES),
    s3("s3:x-amz-copy-source-*", Text, ANY),
    s3("s3:x-amz-expected-bucket-owner", Text, ANY),
    s3("s3:x-amz-grant-full-control", Text, ACLS),
    s3("s3:x-amz-grant-read", Text, ACLS),
    s3("s3:x-amz-grant-read-acp", Text, ACLS),
    s3("s3:x-amz-grant-write", Text, ACLS),
    s3("s3:x-amz-grant-write-acp", Text, ACLS),
    s3("s3:x-amz-meta-*", Text, WRITES),
    s3("s3:x-amz-metadata-directive", DIRECTIVES, WRITES),
    s3("s3:x-amz-object-lock-legal-hold", OneOf(&["ON", "OFF"]), LOCKS),
    s3("s3:x-amz-object-lock-mode", OneOf(&["GOVERNANCE", "COMPLIANCE"]), LOCKS),
    s3("s3:x-amz-object-lock-retain-until-date", Date, LOCKS),
    s3("s3:x-amz-object-ownership", OWNERSHIPS, OWNERSHIP).of(SIGNERS),
    s3("s3:x-amz-sdk-checksum-algorithm", Text, ANY),
    s3("s3:x-amz-server-side-encryption", OneOf(&["AES256", "aws:kms", "aws:kms:dsse"]), STORES),
    s3("s3:x-amz-server-side-encryption-aws-kms-key-id", Text, STORES),
    s3("s3:x-amz-server-side-encryption-bucket-key-enabled", Text, ANY),
    s3("s3:x-amz-server-side-encryption-context", Text, ANY),
    s3("s3:x-amz-server-side-encryption-customer-algorithm", OneOf(&["AES256"]), CUSTOMER_KEYS),
    s3("s3:x-amz-server-side-encryption-customer-key-md5", Text, CUSTOMER_KEYS),
    s3("s3:x-amz-storage-class", Text, STORES),
    s3("s3:x-amz-tagging", Text, WRITES),
    s3("s3:x-amz-tagging-directive", DIRECTIVES, WRITES),
    s3("s3:x-amz-website-redirect-location", Text, WRITES),
];

/// The row for each of the [`claims::SESSION_CLAIMS`].
pub(crate) const SESSION_CLAIM: Key =
    global("ISSUER:CLAIM", Text).of(&[Caller::Role, Caller::Token]).variable();
/// The row for every other claim, which only a trust policy can use.
pub(crate) const TOKEN_CLAIM: Key = of_trust("ISSUER:CLAIM").of(&[Caller::Token]).variable();

/// Returns the row of a key if this kind of policy may contain it. `key` must be normalized by [`crate::condition_key`].
pub(crate) fn find(key: &str, place: Place) -> Option<&'static Key> {
    let is_allowed = |row: &&Key| row.places.contains(&place);
    match claims::claim_in(key) {
        Some(claim) if claims::SESSION_CLAIMS.contains(&claim) => Some(&SESSION_CLAIM),
        Some(_) => Some(&TOKEN_CLAIM).filter(is_allowed),
        None => KEYS.iter().filter(|row| row.matches(key)).find(is_allowed),
    }
}

/// Whether a stored policy with this key can be loaded. Earlier releases accepted every header, and tags without a name.
pub(crate) fn is_supported(key: &str) -> bool {
    ["s3:x-amz-", "s3:existingobjecttag/", "s3:requestobjecttag/"]
        .iter()
        .any(|prefix| key.starts_with(prefix))
        || Place::ALL.iter().any(|place| find(key, *place).is_some())
}

/// Whether a key can be used as a variable in this kind of policy, or in any kind if `place` is `None`.
pub(crate) fn is_variable(key: &str, place: Option<Place>) -> bool {
    let places = place.as_ref().map_or(&Place::ALL[..], std::slice::from_ref);
    places.iter().any(|place| find(key, *place).is_some_and(|row| row.is_variable))
}
