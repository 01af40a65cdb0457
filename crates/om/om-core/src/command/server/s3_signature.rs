//! `SignForS3`, an Ozonide extension: derives a signature or signing key from a user's secret. A
//! gateway verifies client signatures with the result, and never sees the secret.

use chrono::NaiveDateTime;
use om_proto::{
    OmResponse, S3Authentication, S3Secret, SignForS3Request, SignForS3Response, Status,
};
use s3_signature::{SigningKey, TIME_FORMAT, sign_v2};
use subtle::ConstantTimeEq;

use crate::command::{Caller, Read, identity};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::rights::users;
use crate::rules::{Rules, identities};

/// The secret of the key with a user's name. The callers would take an additional key for a user.
fn secret_of(
    ns: &Namespace<'_>,
    rules: &Rules,
    id: &str,
    text: Option<&str>,
) -> Result<Option<S3Secret>, Failure> {
    let Some(key) = identities::key(ns, id)?.filter(|key| key.user == id && !key.is_disabled)
    else {
        return Ok(None);
    };
    let secret = identity::signing_secret(ns, rules, &key, text)?;
    Ok(secret.map(|aws_secret| S3Secret { aws_secret, kerberos_id: key.id }))
}

fn sign(secret: &S3Secret, request: &SignForS3Request) -> Option<Vec<u8>> {
    let secret = &secret.aws_secret;
    if let Some(text) = &request.text {
        return Some(sign_v2(secret, text));
    }
    let (day, region) = (request.day.as_ref()?, request.region.as_ref()?);
    Some(SigningKey::derive(secret, day, region, request.service.as_ref()?).into_bytes())
}

/// How long ago a forwarded signature may have been made: the longest life of a presigned URL, and a day for an upload that begins at its end.
const SIGNATURE_AGE_MS_MAX: i64 = 8 * 86_400_000;
/// How far the clock of a signer may be ahead, as at AWS.
const SKEW_MS_MAX: i64 = 15 * 60_000;

/// Whether a gateway's request carries a SigV4 signature for S3 of the user that it acts for, which can still be valid at `now`. The
/// string to sign has four lines: the second holds the time, and the third the date, region and service.
///
/// # Errors
/// The store failed.
pub fn is_signed(
    signed: &S3Authentication,
    now: u64,
    ns: &Namespace<'_>,
    rules: &Rules,
) -> Result<bool, Failure> {
    let time = signed.string_to_sign().lines().nth(1).unwrap_or_default();
    let age = NaiveDateTime::parse_from_str(time, TIME_FORMAT)
        .map(|time| now.cast_signed() - time.and_utc().timestamp_millis());
    if !age.is_ok_and(|age| (-SKEW_MS_MAX..=SIGNATURE_AGE_MS_MAX).contains(&age)) {
        return Ok(false);
    }
    let Some(secret) = secret_of(ns, rules, signed.access_id(), None)? else {
        return Ok(false);
    };
    let mut scope = signed.string_to_sign().lines().nth(2).unwrap_or_default().split('/');
    let (Some(day), Some(region), Some(service @ "s3")) =
        (scope.next(), scope.next(), scope.next())
    else {
        return Ok(false);
    };
    let key = SigningKey::derive(&secret.aws_secret, day, region, service);
    let expected = key.sign(signed.string_to_sign());
    let expected = hex::encode(expected);
    let given = signed.signature().to_ascii_lowercase();
    Ok(expected.as_bytes().ct_eq(given.as_bytes()).into())
}

pub(crate) fn read(
    request: &SignForS3Request,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    if !caller.rules.is_s3_admin(caller) {
        let message = format!(
            "Only administrators may check signatures; {} is not an administrator",
            caller.user
        );
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    // Only the gateways of earlier releases verify signatures with this request, and they would treat each user as an account.
    if request.text.as_deref() != Some("") && ns.cache().has_single_account() {
        let message = "The S3 users belong to one account, which this gateway's release does not support; upgrade it";
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    let id = &request.access_id;
    let secret = match secret_of(ns, caller.rules, id, request.text.as_deref())? {
        Some(secret) => secret,
        // Clients look up a user by having the empty text signed.
        None if request.text.as_deref() == Some("") && identities::user(ns, id)?.is_some() => {
            S3Secret {
                aws_secret: super::s3_secret::draw(caller, id).aws_secret,
                ..S3Secret::default()
            }
        }
        None => {
            return Err(Failure::new(
                Status::AccessIdNotFound,
                om_proto::rejections::unknown_access_id(id),
            ));
        }
    };
    let Some(signature) = sign(&secret, request) else {
        let message =
            "The request must contain either a string to sign, or a date, a region and a service";
        return Err(Failure::new(Status::InvalidRequest, message));
    };
    let policies = ns.get(&tables::USER_POLICY, id.as_bytes())?;
    let group_policies = users::inherited_policies(ns, caller.rules, id)?;
    let response = SignForS3Response { signature: signature.into(), policies, group_policies };
    reply.sign_for_s3_response = Some(Box::new(response));
    Ok(Read::Reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the documentation of AWS.
    #[test]
    fn a_key_of_version_4_is_that_which_aws_documents() {
        let secret = S3Secret {
            kerberos_id: "alice".into(),
            aws_secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".into(),
        };
        let request = SignForS3Request {
            access_id: "alice".into(),
            day: Some("20120215".into()),
            region: Some("us-east-1".into()),
            service: Some("iam".into()),
            text: None,
        };
        let key = sign(&secret, &request).unwrap();
        let hex = hex::encode(key);
        assert_eq!(hex, "f4780e2d9f65fa895f9c67b32ce1baf0b0d8a43505a000a1a9e090d414db404d");
        assert_eq!(sign(&secret, &SignForS3Request { day: None, ..request }), None);
    }
}
