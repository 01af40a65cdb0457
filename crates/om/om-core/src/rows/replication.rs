//! Chooses the replication config of a key, and converts between protobuf fields and
//! [`ReplicationConfig`].

use hdds_proto::convert;
use hdds_proto::hdds::{DefaultReplicationConfig, EcReplicationConfig, ReplicationType};
use hdds_types::{ReplicationConfig, ReplicationFactor};
use om_proto::{BucketInfo, KeyArgs, KeyInfo, Status};

use crate::error::OmError;
use crate::rows::agreed::Agreed;

/// The EC data and parity counts that `ozone.replication.allowed-configs` allows by default.
const EC_ALLOWED: [(u32, u32); 3] = [(3, 2), (6, 3), (10, 4)];
/// The EC cell sizes in KB that `ozone.replication.allowed-configs` allows by default.
const EC_CHUNK_KB_ALLOWED: [u32; 4] = [512, 1024, 2048, 4096];

/// Parses a replication config from its three protobuf fields; `None` if they name none.
///
/// # Errors
/// INVALID_REQUEST if the config is invalid.
pub fn from_proto(
    kind: Option<i32>,
    factor: Option<i32>,
    ec: Option<&EcReplicationConfig>,
) -> Result<Option<ReplicationConfig>, OmError> {
    let invalid = |text: String| OmError::new(Status::InvalidRequest, text);
    let kind = match kind {
        None => return Ok(None),
        Some(kind) => ReplicationType::try_from(kind)
            .map_err(|_| invalid(format!("Not supported replication type: {kind}")))?,
    };
    let found = convert::replication(kind.into(), factor, ec).map(Some);
    found.map_or_else(
        || match kind {
            ReplicationType::None => Ok(None),
            ReplicationType::Ratis | ReplicationType::StandAlone => {
                let factor = factor.unwrap_or(0);
                Err(invalid(format!(
                    "Invalid replication config: {}/{}",
                    kind.as_str_name(),
                    match factor {
                        0 => "ZERO".to_owned(),
                        factor => factor.to_string(),
                    }
                )))
            }
            ReplicationType::Ec => {
                Err(invalid("The EC replication config is missing or invalid".to_owned()))
            }
            ReplicationType::Chained => {
                Err(invalid("Not supported replication type: CHAINED".to_owned()))
            }
        },
        Ok,
    )
}

/// Rejects an EC config that the default of `ozone.replication.allowed-configs` does not allow.
///
/// # Errors
/// INVALID_REQUEST.
pub fn check_allowed(replication: ReplicationConfig) -> Result<(), OmError> {
    let ReplicationConfig::Ec(ec) = replication else { return Ok(()) };
    let chunk = ec.chunk_bytes / 1024;
    if EC_ALLOWED.contains(&(ec.data, ec.parity)) && EC_CHUNK_KB_ALLOWED.contains(&chunk) {
        return Ok(());
    }
    Err(OmError::new(Status::InvalidRequest, format!("Invalid replication config: EC{{{ec}}}")))
}

/// The replication config of a key: the one requested, else the bucket's default, else the server's
/// (`OzoneConfigUtil.resolveReplicationConfigPreference`).
///
/// # Errors
/// INVALID_REQUEST.
pub fn of_key(
    args: &KeyArgs,
    bucket: &BucketInfo,
    agreed: &Agreed,
) -> Result<ReplicationConfig, OmError> {
    if let Some(wish) = from_proto(args.r#type, args.factor, args.ec_replication_config.as_ref())? {
        check_allowed(wish)?;
        return Ok(wish);
    }
    match &bucket.default_replication_config {
        Some(default) => Ok(of_default(default)?.unwrap_or(agreed.default_replication)),
        None => Ok(agreed.default_replication),
    }
}

/// As [`of_key`], on the leader. Ozonide's clients send the factor THREE without a type for a small key: it is then replicated instead
/// of erasure coded, and `args` says so to every member.
///
/// # Errors
/// INVALID_REQUEST.
pub fn of_new_key(
    args: &mut KeyArgs,
    bucket: &BucketInfo,
    agreed: &Agreed,
) -> Result<ReplicationConfig, OmError> {
    let replication = of_key(args, bucket, agreed)?;
    let (kind, three, _) = convert::replication_proto(ReplicationConfig::DEFAULT);
    let prefers_replicas = args.r#type.is_none() && args.factor == three;
    if prefers_replicas && matches!(replication, ReplicationConfig::Ec(_)) {
        args.r#type = Some(kind.into());
        return Ok(ReplicationConfig::DEFAULT);
    }
    Ok(replication)
}

/// Parses the default replication config of a bucket.
///
/// # Errors
/// INVALID_REQUEST.
pub fn of_default(
    default: &DefaultReplicationConfig,
) -> Result<Option<ReplicationConfig>, OmError> {
    from_proto(Some(default.r#type), default.factor, default.ec_replication_config.as_ref())
}

/// The replication that a key was stored with.
pub fn of_stored(key: &KeyInfo) -> ReplicationConfig {
    from_proto(Some(key.r#type), key.factor, key.ec_replication_config.as_ref())
        .ok()
        .flatten()
        .unwrap_or(ReplicationConfig::Ratis(ReplicationFactor::One))
}

/// Sets a key's replication.
pub fn write_to(replication: ReplicationConfig, key: &mut KeyInfo) {
    let (kind, factor, ec) = convert::replication_proto(replication);
    key.r#type = kind.into();
    key.factor = factor;
    key.ec_replication_config = ec;
}
