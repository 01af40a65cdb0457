//! The operations that get and put the S3 ACLs of buckets and objects. `authz/grants.rs` parses and
//! interprets the grants.

use std::collections::{BTreeMap, BTreeSet};

use om_proto::Status;
use ozone_client::key::versions::Changes;
use ozone_client::s3_secret::SignFor;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::authz::admission::{self, OBJECT_ACL};
use crate::authz::grants::{self, Headers, Owners};
use crate::http::errors;
use crate::notify::events::{self, Events};
use crate::service::{Service, owner};

/// Returns the text to store for the ACL in a request's headers or body, or `None` if the request
/// has no ACL.
fn of_request(
    headers: &http::HeaderMap,
    policy: Option<&AccessControlPolicy>,
) -> S3Result<Option<String>> {
    let header = |name: &str| headers.get(name)?.to_str().ok().map(str::to_owned);
    let canned = header("x-amz-acl");
    let names = ["full-control", "read", "read-acp", "write", "write-acp"];
    let [full, read, read_acp, write, write_acp] =
        names.map(|name| header(&format!("x-amz-grant-{name}")));
    let headers = Headers {
        full_control: full.as_ref(),
        read: read.as_ref(),
        read_acp: read_acp.as_ref(),
        write: write.as_ref(),
        write_acp: write_acp.as_ref(),
    };
    grants::to_keep(canned.as_deref(), &headers, policy)
}

fn no_acl() -> S3Error {
    S3Error::with_message(S3ErrorCode::MissingSecurityHeader, "the request has no ACL")
}

/// Returns the bucket property for the ACL in a `CreateBucket` request; `None` if the bucket is
/// private.
pub fn of_new_bucket(headers: &http::HeaderMap) -> S3Result<Option<(String, String)>> {
    let acl = of_request(headers, None)?.filter(|acl| acl != "private");
    Ok(acl.map(|acl| (admission::ACL.to_owned(), acl)))
}

impl Service {
    /// Adds the request's ACL to the properties of a new object, unless it is `private`. Fails if
    /// the bucket's settings forbid that ACL.
    pub(crate) async fn open_object<T>(
        &self,
        request: &S3Request<T>,
        bucket: &str,
        properties: &mut BTreeMap<String, String>,
    ) -> S3Result<()> {
        let Some(acl) = of_request(&request.headers, None)? else { return Ok(()) };
        let found = self.bucket_of_request(request, bucket).await?;
        self.access_of(&found.metadata)?.check_acl(&acl)?;
        if acl != "private" {
            properties.insert(OBJECT_ACL.to_owned(), acl);
        }
        Ok(())
    }

    /// Whether the Ozone Manager knows no user or role of this name.
    pub(crate) async fn is_unknown_user(&self, user: &str) -> bool {
        if let Some(role) = user.strip_prefix(s3_policy::roles::PREFIX)
            && let Ok(Some(_)) = s3_identities::Identities(self.own_client()).role(role).await
        {
            // An ACL names the owner, which may be a role.
            return false;
        }
        let known = self.own_client().sign_for_s3(user, SignFor::Text(String::new())).await;
        known.is_err_and(|error| error.status() == Some(Status::AccessIdNotFound))
    }

    /// Rejects an ACL that names a user without an access key. The check runs only if access
    /// control is enabled.
    async fn check_users(&self, acl: &str) -> S3Result<()> {
        if !self.has_access_control() || !acl.starts_with('<') {
            return Ok(());
        }
        let grants = grants::of_text(acl, Owners { owner: "", bucket_owner: "" })?;
        let users: BTreeSet<&str> = grants::users(&grants).collect();
        for user in users {
            if self.is_unknown_user(user).await {
                let text = format!("user {user} does not exist");
                return Err(S3Error::with_message(S3ErrorCode::InvalidArgument, text));
            }
        }
        Ok(())
    }

    pub(crate) async fn get_bucket_acl(
        &self,
        request: S3Request<GetBucketAclInput>,
    ) -> S3Result<S3Response<GetBucketAclOutput>> {
        let bucket = self.find_bucket(&request, &request.input.bucket).await?;
        let name = bucket.owner.as_deref().unwrap_or_default();
        let openness = self.access_of(&bucket.metadata)?;
        let acl = if openness.has_no_acls() { "private" } else { openness.acl() };
        let grants = grants::of_text(acl, Owners { owner: name, bucket_owner: name })?;
        Ok(S3Response::new(GetBucketAclOutput {
            grants: Some(grants::in_response_order(grants)),
            owner: Some(owner(name)),
        }))
    }

    pub(crate) async fn put_bucket_acl(
        &self,
        request: S3Request<PutBucketAclInput>,
    ) -> S3Result<S3Response<PutBucketAclOutput>> {
        let input = &request.input;
        let acl = of_request(&request.headers, input.access_control_policy.as_ref())?;
        let acl = acl.ok_or_else(no_acl)?;
        self.check_users(&acl).await?;
        let bucket = self.find_bucket(&request, &input.bucket).await?;
        let openness = self.access_of(&bucket.metadata)?;
        openness.check_acl(&acl)?;
        if acl != openness.acl() {
            self.configure(&request, &input.bucket, admission::ACL, acl).await?;
        }
        Ok(S3Response::new(PutBucketAclOutput::default()))
    }

    pub(crate) async fn get_object_acl(
        &self,
        request: S3Request<GetObjectAclInput>,
    ) -> S3Result<S3Response<GetObjectAclOutput>> {
        let client = self.client(&request)?;
        let input = &request.input;
        let (object_path, asked) = ((&*input.bucket, &*input.key), input.version_id.as_deref());
        let key = self.find_version(&client, object_path, asked).await?.0.key;
        let bucket = self.find_bucket(&request, &input.bucket).await?;
        let bucket_owner = bucket.owner.as_deref().unwrap_or_default();
        let is_ignored = self.is_account() && self.access_of(&bucket.metadata)?.has_no_acls();
        let name =
            key.summary.owner.as_deref().filter(|_| !self.is_account()).unwrap_or(bucket_owner);
        let acl =
            key.metadata.get(OBJECT_ACL).filter(|_| !is_ignored).map_or("private", String::as_str);
        let grants = grants::of_text(acl, Owners { owner: name, bucket_owner })?;
        Ok(S3Response::new(GetObjectAclOutput {
            grants: Some(grants::in_response_order(grants)),
            owner: Some(owner(name)),
            ..GetObjectAclOutput::default()
        }))
    }

    pub(crate) async fn put_object_acl(
        &self,
        request: S3Request<PutObjectAclInput>,
    ) -> S3Result<S3Response<PutObjectAclOutput>> {
        let client = self.client(&request)?;
        let input = &request.input;
        let acl = of_request(&request.headers, input.access_control_policy.as_ref())?;
        let acl = acl.ok_or_else(no_acl)?;
        self.check_users(&acl).await?;
        let (object_path, asked) = ((&*input.bucket, &*input.key), input.version_id.as_deref());
        let key = self.find_version(&client, object_path, asked).await?.0.key;
        let bucket = self.find_bucket(&request, &input.bucket).await?;
        self.access_of(&bucket.metadata)?.check_acl(&acl)?;
        let is_new = acl != *key.metadata.get(OBJECT_ACL).map_or("private", String::as_str);
        // Setting an unchanged ACL succeeds even if the OM cannot store ACLs, but requires the same
        // permission as changing it.
        if is_new
            || self.om_authorizes() && client.knows_versions(self.volume(), object_path.0).await
        {
            // A private object has no ACL property, however it became private.
            let stored = Some(acl).filter(|acl| acl != "private");
            let properties = BTreeMap::from([(OBJECT_ACL.to_owned(), stored)]);
            let changes = Changes { properties, ..Changes::default() };
            let id = asked.unwrap_or_default();
            let set =
                client.change_key(self.volume(), object_path.0, object_path.1, id, changes).await;
            if let Some(error) = set.err().map(errors::of)
                && (is_new || *error.code() == S3ErrorCode::AccessDenied)
            {
                return Err(error);
            }
        }
        Events::of(&request.extensions).changed(events::PUT_ACL, &input.key, asked);
        Ok(S3Response::new(PutObjectAclOutput::default()))
    }
}
