//! Clients of the Ozone Manager: the console's own, and one for each visitor.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use om_proto::Status;
use om_proto::identity::{Signer, Signing, Subject, signer};
use ozone_client::s3_secret::SignFor;
use ozone_client::volume::VolumeScope;
use ozone_client::{Bucket, ClientError, OmAddress, OzoneClient, Volume};
use ozone_config::Configuration;
use ozone_http::axum::http::StatusCode;
use s3_identities::{Identities, is_unsupported};

use crate::access::Visitor;
use crate::cache::Cache;
use crate::gateway::Credentials;
use crate::reply::Failure;

/// The client itself would wait for a leader for minutes.
const TIMEOUT: Duration = Duration::from_secs(10);
const VISITORS_CACHED_MAX: usize = 64;
pub const REQUESTS_AT_ONCE: usize = 16;

pub struct Manager {
    /// The other pages work even if the configuration names no Ozone Manager.
    own: Result<OzoneClient, Failure>,
    is_secure: bool,
    visitors: quick_cache::sync::Cache<String, OzoneClient>,
    catalog: Cache<Result<Arc<Catalog>, Failure>>,
}

pub enum KeyStatus {
    Valid {
        is_restricted: bool,
        sessions_ended: u64,
    },
    Wrong,
    /// The Ozone Manager does not tell: it is Java Ozone's, or the user does not administer S3.
    Unknown,
}

/// All volumes and buckets, by name.
pub struct Catalog {
    pub volumes: Vec<Volume>,
    pub buckets: Vec<Bucket>,
}

impl Catalog {
    /// The keys that await deletion or are kept by snapshots, and their bytes on all disks.
    pub fn pending_deletion(&self) -> (i64, i64) {
        let sum = |of: fn(&Bucket) -> i64| self.buckets.iter().map(of).fold(0, i64::saturating_add);
        (sum(|it| it.pending_delete_namespace), sum(|it| it.pending_delete_bytes))
    }
}

impl Manager {
    pub fn new(conf: &Configuration) -> Self {
        let service = conf.get("ozone.om.internal.service.id").ok().flatten();
        let address = service.map_or_else(OmAddress::default, |id| OmAddress::Named(id, None));
        Self {
            own: OzoneClient::new(conf, &address).map_err(Failure::from),
            is_secure: hadoop_auth::is_proven(conf).unwrap_or(true),
            visitors: quick_cache::sync::Cache::new(VISITORS_CACHED_MAX),
            catalog: Cache::new(Duration::from_secs(2), Duration::from_secs(10)),
        }
    }

    pub fn own(&self) -> Result<OzoneClient, Failure> {
        self.own.clone()
    }

    /// The Ozone Manager applies the visitor's ACLs and policies, and audits under the visitor's name. `for_access_id` would make it skip
    /// the policies.
    pub fn of(&self, Visitor(user): &Visitor) -> Result<OzoneClient, Failure> {
        let own = self.own()?;
        // In a secure cluster the Ozone Manager itself recognizes the console's principal, which then needs no proxy rule.
        let Some(user) = user.as_ref().filter(|user| self.is_secure || *user != own.user()) else {
            return Ok(own);
        };
        self.visitors.get_or_insert_with(user, || {
            Ok(if self.is_secure { own.for_proxy_user(user) } else { own.for_simple_user(user) })
        })
    }

    /// Rejects a visitor whose key file is revoked. The Ozone Manager sees only the console's own login.
    pub async fn check_key_file(&self, user: &ozone_http::Visitor) -> Result<(), Failure> {
        let Some(issued) = user.key_issued_ms else { return Ok(()) };
        ask(self
            .of(&Visitor(Some(user.principal.clone())))?
            .check_key_file(&user.principal, issued))
        .await
    }

    /// Whether an access key of `user` is valid with this secret now.
    pub async fn key_status(&self, login: &Credentials, user: &str) -> Result<KeyStatus, Failure> {
        const TEXT: &str = "console login";
        let client = self.of(&Visitor(Some(user.to_owned())))?;
        let signed = async {
            let signers = vec![Signer { kind: Some(signer::Kind::Key(login.access_key.clone())) }];
            let signing = Signing { signers, text: Some(TEXT.to_owned()), ..Signing::default() };
            let found = match Identities(&client).query(Subject::Signing(signing)).await {
                Err(error) if is_unsupported(&error) && login.access_key == user => {
                    let found = client.s3_identity(user, SignFor::Text(TEXT.to_owned())).await?;
                    let status = KeyStatus::Valid { is_restricted: false, sessions_ended: 0 };
                    return Ok((found.0, status));
                }
                found => found?,
            };
            let is_plain = found.keys.first().is_some_and(|key| {
                key.user == user && key.expires.is_none() && key.policy.is_none()
            });
            let sessions_ended = found.users.first().map_or(0, |it| it.sessions_ended);
            let status = KeyStatus::Valid { is_restricted: !is_plain, sessions_ended };
            Ok::<_, ClientError>((found.signature.to_vec(), status))
        };
        Ok(match ask(async { Ok::<_, Failure>(signed.await) }).await? {
            Ok((signature, status)) if signature == s3_signature::sign_v2(&login.secret, TEXT) => {
                status
            }
            Err(error) if error.status() != Some(Status::AccessIdNotFound) => KeyStatus::Unknown,
            _ => KeyStatus::Wrong,
        })
    }

    /// A request that needs a full administrator, which the console's own user need not be.
    pub async fn as_administrator<T, E: Into<Failure>, F>(
        &self,
        visitor: &Visitor,
        call: impl Fn(OzoneClient) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, E>>,
    {
        match ask(call(self.own()?)).await {
            Err(Failure(StatusCode::FORBIDDEN, _)) => {}
            result => return result,
        }
        ask(call(self.of(visitor)?)).await
    }

    pub async fn catalog(&self) -> Result<Arc<Catalog>, Failure> {
        let client = self.own()?;
        self.catalog.get(async move { ask(list_all(client)).await.map(Arc::new) }).await
    }
}

async fn list_all(client: OzoneClient) -> Result<Catalog, Failure> {
    let volumes = client.all_volumes(&VolumeScope::Cluster, None, None, usize::MAX).await?;
    let listings =
        volumes.iter().map(|it| client.all_buckets(&it.name, None, None, usize::MAX, false));
    let listings: Vec<_> = listings.collect();
    let buckets = stream::iter(listings).buffered(REQUESTS_AT_ONCE).try_concat().await?;
    Ok(Catalog { volumes, buckets })
}

/// Requests to the Ozone Manager with a timeout.
pub fn ask<T, E: Into<Failure>>(
    call: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<T, Failure>> {
    let call = Box::pin(tokio::time::timeout(TIMEOUT, call));
    async move {
        let timed_out = |_| Failure::unavailable("request to the Ozone Manager timed out");
        call.await.map_err(timed_out)?.map_err(Into::into)
    }
}

/// The parts of `/volume/bucket/key`; those that it lacks are empty.
pub fn split(path: &str) -> [&str; 3] {
    let mut parts = path.trim_start_matches('/').splitn(3, '/');
    std::array::from_fn(|_| parts.next().unwrap_or_default())
}
