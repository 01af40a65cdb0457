//! S3 secrets, user policies and groups, as managed by `ozone s3`.

use std::collections::BTreeMap;

use om_proto::{
    GetS3SecretRequest, ListS3UsersRequest, OmRequest, RevokeS3SecretRequest, SetS3SecretRequest,
    SetUserPolicyRequest, SignForS3Request, Type,
};

use crate::volume::metadata;
use crate::{ClientError, OzoneClient};

/// The credentials with which an S3 client signs its requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct S3Secret {
    /// The access key id, used as `AWS_ACCESS_KEY_ID`.
    pub access_id: String,
    /// The secret key, used as `AWS_SECRET_ACCESS_KEY`.
    pub secret: String,
}

/// IAM policy documents, by policy name.
pub type Policies = BTreeMap<String, String>;

/// A user of S3, or a group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    /// Access id, or name of the group.
    pub name: String,
    /// The policies attached directly to this user or group.
    pub policies: Policies,
    /// The groups of a user.
    pub groups: Vec<String>,
    /// The policies of the user's groups, each named `<group>/<policy>`. Listings leave this empty.
    pub group_policies: Policies,
}

impl Identity {
    fn from_wire(name: String, row: Option<om_proto::UserPolicies>) -> Self {
        let row = row.unwrap_or_default();
        Self { name, policies: metadata(row.policies), groups: row.groups, ..Self::default() }
    }
}

/// What the Ozone Manager should sign with a user's secret, without revealing the secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SignFor {
    /// A SigV4 credential scope. The result is the signing key for that day, region and service.
    Scope {
        /// The date of the scope, such as `20261222`.
        day: String,
        /// The AWS region of the scope.
        region: String,
        /// The AWS service of the scope, such as `s3`.
        service: String,
    },
    /// One string to sign with signature version 2.
    Text(String),
}

impl OzoneClient {
    /// Has the Ozone Manager sign with a user's secret, so that the caller can verify the signature
    /// of a request.
    ///
    /// # Errors
    /// `ACCESS_ID_NOT_FOUND`; `PERMISSION_DENIED` unless an administrator asks, and in a single account; or see
    /// [`ClientError`].
    pub async fn sign_for_s3(
        &self,
        access_id: &str,
        what: SignFor,
    ) -> Result<Vec<u8>, ClientError> {
        self.look_up_s3_user(access_id, what).await.map(|(signature, _)| signature)
    }

    /// Signs like [`Self::sign_for_s3`], and also returns the user's policies by name.
    ///
    /// # Errors
    /// See [`Self::sign_for_s3`].
    pub async fn look_up_s3_user(
        &self,
        access_id: &str,
        what: SignFor,
    ) -> Result<(Vec<u8>, BTreeMap<String, String>), ClientError> {
        self.s3_identity(access_id, what).await.map(|(signature, user)| (signature, user.policies))
    }

    /// Signs like [`Self::sign_for_s3`], and also returns the user's policies, groups and group
    /// policies.
    ///
    /// # Errors
    /// See [`Self::sign_for_s3`].
    pub async fn s3_identity(
        &self,
        access_id: &str,
        what: SignFor,
    ) -> Result<(Vec<u8>, Identity), ClientError> {
        let mut sign = SignForS3Request { access_id: access_id.to_owned(), ..Default::default() };
        match what {
            SignFor::Scope { day, region, service } => {
                (sign.day, sign.region, sign.service) = (Some(day), Some(region), Some(service));
            }
            SignFor::Text(text) => sign.text = Some(text),
        }
        let request = OmRequest {
            cmd_type: Type::SignForS3.into(),
            sign_for_s3_request: Some(Box::new(sign)),
            ..Default::default()
        };
        let answer = self.om.submit(request).await?.sign_for_s3_response.take();
        let answer = answer.ok_or(ClientError::Malformed("signForS3Response"))?;
        let user = Identity::from_wire(access_id.to_owned(), answer.policies);
        Ok((
            answer.signature.to_vec(),
            Identity { group_policies: metadata(answer.group_policies), ..user },
        ))
    }

    /// The policies of a user by their names.
    ///
    /// # Errors
    /// See [`Self::sign_for_s3`].
    pub async fn s3_user_policies(
        &self,
        access_id: &str,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let found = self.look_up_s3_user(access_id, SignFor::Text(String::new())).await;
        found.map(|(_, policies)| policies)
    }

    /// Returns the user to whom the Ozone Manager maps this client's access id.
    ///
    /// # Errors
    /// `INVALID_TOKEN` for a wrong signature, or see [`ClientError`].
    pub async fn s3_user(&self) -> Result<String, ClientError> {
        Ok(self.s3_context().await?.user)
    }

    /// Lists one page of the users that have an S3 secret, after `after`, with their policies. An
    /// empty page ends the listing.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` unless an administrator asks, or see [`ClientError`].
    pub async fn list_s3_users(
        &self,
        after: Option<&str>,
    ) -> Result<Vec<(String, BTreeMap<String, String>)>, ClientError> {
        let page = self.identities(false, after).await?;
        Ok(page.into_iter().map(|user| (user.name, user.policies)).collect())
    }

    /// Lists all users that have an S3 secret or, with `groups`, all groups that have policies.
    ///
    /// # Errors
    /// See [`Self::list_s3_users`].
    pub async fn all_s3_identities(&self, groups: bool) -> Result<Vec<Identity>, ClientError> {
        let mut all: Vec<Identity> = Vec::new();
        loop {
            let page = self.identities(groups, all.last().map(|last| last.name.as_str())).await?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    async fn identities(
        &self,
        groups: bool,
        after: Option<&str>,
    ) -> Result<Vec<Identity>, ClientError> {
        let list = ListS3UsersRequest {
            after: after.map(str::to_owned),
            count: None,
            groups: Some(groups),
        };
        let request = OmRequest {
            cmd_type: Type::ListS3Users.into(),
            list_s3_users_request: Some(Box::new(list)),
            ..Default::default()
        };
        let answer = self.om.submit(request).await?.list_s3_users_response.take();
        let users = answer.ok_or(ClientError::Malformed("listS3UsersResponse"))?.users;
        Ok(users
            .into_iter()
            .map(|user| Identity::from_wire(user.access_id, user.policies))
            .collect())
    }

    /// Sets the named policy of a user, or removes it if `document` is `None`.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` unless an administrator asks, `ACCESS_ID_NOT_FOUND`, `KEY_NOT_FOUND` for
    /// a policy that is not there, or see [`ClientError`].
    pub async fn set_s3_user_policy(
        &self,
        access_id: &str,
        name: &str,
        document: Option<String>,
    ) -> Result<(), ClientError> {
        self.set_identity(access_id, name, SetUserPolicyRequest { document, ..Default::default() })
            .await
    }

    /// Sets the named policy of a group, or removes it if `document` is `None`.
    ///
    /// # Errors
    /// See [`Self::set_s3_user_policy`].
    pub async fn set_s3_group_policy(
        &self,
        group: &str,
        name: &str,
        document: Option<String>,
    ) -> Result<(), ClientError> {
        self.set_identity(
            group,
            name,
            SetUserPolicyRequest { document, of_group: Some(true), ..Default::default() },
        )
        .await
    }

    /// Puts a user into a group, or takes them out.
    ///
    /// # Errors
    /// See [`Self::set_s3_user_policy`].
    pub async fn set_s3_group_member(
        &self,
        group: &str,
        access_id: &str,
        joins: bool,
    ) -> Result<(), ClientError> {
        self.set_identity(
            access_id,
            group,
            SetUserPolicyRequest { joins: Some(joins), ..Default::default() },
        )
        .await
    }

    async fn set_identity(
        &self,
        whose: &str,
        name: &str,
        change: SetUserPolicyRequest,
    ) -> Result<(), ClientError> {
        let set =
            SetUserPolicyRequest { access_id: whose.to_owned(), name: name.to_owned(), ..change };
        let request = OmRequest {
            cmd_type: Type::SetUserPolicy.into(),
            set_user_policy_request: Some(Box::new(set)),
            ..Default::default()
        };
        self.om.submit(request).await.map(drop)
    }

    /// Creates and returns the S3 secret of a user who has none. The secret cannot be retrieved
    /// again.
    ///
    /// # Errors
    /// `S3_SECRET_ALREADY_EXISTS`, `USER_MISMATCH` for another user's unless an administrator asks,
    /// or see [`ClientError`].
    pub async fn get_s3_secret(&self, access_id: &str) -> Result<S3Secret, ClientError> {
        self.ask_for_s3_secret(access_id, true).await
    }

    /// Requests a user's S3 secret like [`Self::get_s3_secret`], but creates one only if `create`
    /// is set.
    ///
    /// # Errors
    /// `ACCESS_ID_NOT_FOUND`, or see [`Self::get_s3_secret`].
    pub async fn ask_for_s3_secret(
        &self,
        access_id: &str,
        create: bool,
    ) -> Result<S3Secret, ClientError> {
        let get = GetS3SecretRequest {
            kerberos_id: access_id.to_owned(),
            create_if_not_exist: Some(create),
        };
        let request = OmRequest {
            cmd_type: Type::GetS3Secret.into(),
            get_s3_secret_request: Some(Box::new(get)),
            ..Default::default()
        };
        let answer = self.om.submit(request).await?.get_s3_secret_response.take();
        let found = answer.ok_or(ClientError::Malformed("getS3SecretResponse"))?.s3_secret;
        Ok(S3Secret { access_id: found.kerberos_id, secret: found.aws_secret })
    }

    /// Sets a user's secret.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for a short one, `USER_MISMATCH`, or see [`ClientError`].
    pub async fn set_s3_secret(
        &self,
        access_id: &str,
        secret: &str,
    ) -> Result<S3Secret, ClientError> {
        let set = SetS3SecretRequest {
            access_id: Some(access_id.to_owned()),
            secret_key: Some(secret.to_owned()),
        };
        let request = OmRequest {
            cmd_type: Type::SetS3Secret.into(),
            set_s3_secret_request: Some(Box::new(set)),
            ..Default::default()
        };
        let answer = self.om.submit(request).await?.set_s3_secret_response.take();
        let set = answer.ok_or(ClientError::Malformed("setS3SecretResponse"))?;
        Ok(S3Secret {
            access_id: set.access_id.unwrap_or_default(),
            secret: set.secret_key.unwrap_or_default(),
        })
    }

    /// Revokes a user's S3 secret.
    ///
    /// # Errors
    /// `ACCESS_ID_NOT_FOUND`, `USER_MISMATCH`, or see [`ClientError`].
    pub async fn revoke_s3_secret(&self, access_id: &str) -> Result<(), ClientError> {
        let revoke = RevokeS3SecretRequest { kerberos_id: access_id.to_owned() };
        let request = OmRequest {
            cmd_type: Type::RevokeS3Secret.into(),
            revoke_s3_secret_request: Some(Box::new(revoke)),
            ..Default::default()
        };
        self.om.submit(request).await.map(drop)
    }
}
