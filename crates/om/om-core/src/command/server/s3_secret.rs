//! S3 secrets: `GetS3Secret`, `SetS3Secret`, `RevokeS3Secret`.
//!
//! The leader generates a new secret and puts it into the log entry, so that every OM stores the
//! same one.

use om_proto::{
    GetS3SecretRequest, GetS3SecretResponse, OmResponse, RevokeS3SecretRequest, S3Secret,
    SetS3SecretRequest, SetS3SecretResponse, Status, UpdateGetS3SecretRequest,
};
use sha2::{Digest, Sha256};

use crate::command::{BlocksWanted, Caller, Transaction, Write, identity};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::{identities, tenants};

/// Shortest secret, in characters (`OzoneConsts.S3_SECRET_KEY_MIN_LENGTH`).
const SECRET_CHARS_MIN: usize = 8;

/// Checks that the caller owns the access id, or is an S3 administrator or an administrator of its
/// tenant.
pub(crate) fn check_caller(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    access_id: &str,
) -> Result<(), Failure> {
    if access_id.is_empty() {
        return Err(Failure::new(Status::InvalidRequest, "The access id is empty"));
    }
    if let Some(member) = tenants::member(ns, caller.rules, access_id)? {
        if member.user_principal() == caller.user
            || tenants::administers(ns, caller, member.tenant_id(), false)?
        {
            return Ok(());
        }
        let message = format!(
            "Requested accessId '{access_id}' doesn't belong to current user '{}', nor does \
             current user have Ozone or tenant administrator privilege",
            caller.user
        );
        return Err(Failure::new(Status::UserMismatch, message));
    }
    if caller.principal == access_id || caller.rules.is_s3_admin(caller) {
        return Ok(());
    }
    Err(Failure::new(
        Status::UserMismatch,
        format!(
            "Requested accessId '{access_id}' doesn't match current user '{}', nor does current \
             user has administrator privilege.",
            caller.principal
        ),
    ))
}

/// Generates a random secret of 64 hexadecimal digits for an access id.
pub(crate) fn draw(caller: &Caller<'_>, access_id: &str) -> UpdateGetS3SecretRequest {
    let digest = Sha256::digest((caller.random)());
    let aws_secret = hex::encode(digest);
    UpdateGetS3SecretRequest { kerberos_id: access_id.to_owned(), aws_secret }
}

/// Authorizes a `GetS3Secret`, and returns whether the leader must generate a secret.
pub(crate) fn prepare_get(
    request: &mut GetS3SecretRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<bool, Failure> {
    check_caller(ns, caller, &request.kerberos_id)?;
    identity::check_key_holder(&request.kerberos_id, ns, caller)?;
    if !ns.has(&tables::S3_SECRET, request.kerberos_id.as_bytes())? {
        identity::authorize_own_key("iam:CreateAccessKey", &request.kerberos_id, ns, caller)?;
    }
    Ok(*request.create_if_not_exist.get_or_insert(true))
}

/// Applies `GetS3Secret`. A secret is returned only once, when it is created, except that a tenant
/// user's is returned every time.
pub(crate) fn apply_get(
    request: GetS3SecretRequest,
    drawn: Option<UpdateGetS3SecretRequest>,
    ns: &mut Namespace<'_>,
    reply: &mut OmResponse,
) -> Result<(), Failure> {
    let id = request.kerberos_id;
    if let Some(s3_secret) = ns.get(&tables::S3_SECRET, id.as_bytes())? {
        if ns.has(&tables::TENANT_ACCESS_ID, id.as_bytes())? {
            reply.get_s3_secret_response = Some(Box::new(GetS3SecretResponse { s3_secret }));
            return Ok(());
        }
        let message = format!("Secret for '{id}' already exists");
        return Err(Failure::new(Status::S3SecretAlreadyExists, message));
    }
    let Some(drawn) = drawn.filter(|_| request.create_if_not_exist.unwrap_or(true)) else {
        let message = format!("accessId '{id}' doesn't exist");
        return Err(Failure::new(Status::AccessIdNotFound, message));
    };
    identities::check_no_key(ns, &id)?;
    let s3_secret = S3Secret { kerberos_id: id.clone(), aws_secret: drawn.aws_secret };
    ns.put(&tables::S3_SECRET, id.into_bytes(), &s3_secret);
    reply.get_s3_secret_response = Some(Box::new(GetS3SecretResponse { s3_secret }));
    Ok(())
}

fn not_found(id: &str) -> Failure {
    Failure::new(Status::AccessIdNotFound, om_proto::rejections::unknown_access_id(id))
}

impl Write for SetS3SecretRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let invalid = |message: String| Err(Failure::new(Status::InvalidRequest, message));
        if !ns.has(&tables::S3_SECRET, self.access_id().as_bytes())? {
            return Err(not_found(self.access_id()));
        }
        if self.secret_key().is_empty() {
            return invalid("Secret key should not be empty".to_owned());
        }
        if self.secret_key().chars().count() < SECRET_CHARS_MIN {
            return invalid(format!(
                "Secret key length should be at least {SECRET_CHARS_MIN} characters"
            ));
        }
        identity::authorize_own_key("iam:UpdateAccessKey", self.access_id(), ns, caller)?;
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let row = self.access_id().as_bytes().to_vec();
        if !tx.ns.has(&tables::S3_SECRET, &row)? {
            return Err(not_found(self.access_id()));
        }
        let (id, secret) = (self.access_id().to_owned(), self.secret_key().to_owned());
        tx.ns.put(&tables::S3_SECRET, row, &S3Secret { kerberos_id: id, aws_secret: secret });
        tx.reply.set_s3_secret_response = Some(Box::new(SetS3SecretResponse {
            access_id: self.access_id,
            secret_key: self.secret_key,
        }));
        Ok(())
    }
}

impl Write for RevokeS3SecretRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        identity::authorize_own_key("iam:DeleteAccessKey", &self.kerberos_id, ns, caller)?;
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        // Clients that know one key for each user mean to lock the user out, so the additional keys go too.
        if !identities::revoke_user(tx.ns, &self.kerberos_id)? {
            // As in Java Ozone, the response is a success with this status and no message.
            tx.reply.status = Status::S3SecretNotFound.into();
        }
        Ok(())
    }
}
