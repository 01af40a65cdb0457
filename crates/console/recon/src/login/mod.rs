//! Logins: one login serves all pages, however the visitor has authenticated.
//!
//! | Proof | Requests to S3 are signed with | It ends early when |
//! |---|---|---|
//! | An access key | that key | the key is removed, disabled or expired, or the user's sessions are ended |
//! | Kerberos, or a key file | a hidden key of the user | the ticket expires, or the user is removed |
//! | Single sign-on | a session of a role | the role is revoked, or the provider ends its session |

mod routes;
mod sso;
mod sts;

use std::sync::Arc;
use std::time::Duration;

use om_proto::identity::{AccessKey, Action, Change, LOGIN_KEY_MS_MAX};
use om_proto::rejections::is_unknown_request_type;
use ozone_config::Configuration;
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{HeaderMap, StatusCode};
use ozone_http::strangers::Stranger;
use ozone_http::{HttpSettings, OverTls, Remote};
use parking_lot::Mutex;
use s3_identities::{Identities, is_unsupported, new_key, times};
use tokio::sync::OnceCell;
use tokio::time::Instant;

pub use self::routes::routes;
use self::sso::Need;
pub use self::sts::{Holder, is_revoked};
use crate::access::Visitor;
use crate::cluster::Cluster;
use crate::gateway::{Credentials, Gateway, Visit};
use crate::manager::{KeyStatus, ask};
use crate::reply::Failure;
use crate::sessions::{self, LOGIN_LIFETIME, Sessions};

/// The token of a visitor without a login. Other sites cannot send it, because it travels in a custom header.
const GUEST: &str = "guest";
/// How long a login by access key can use the data pages before its key is verified again.
const PROOF_LIFETIME: Duration = Duration::from_secs(5);

pub enum Login {
    /// A login by access key, with the time when the gateway last verified the key.
    Key(Arc<Credentials>, Holder, Mutex<Instant>),
    Principal(ozone_http::Visitor, OnceCell<Arc<Credentials>>),
    SingleSignOn(Arc<sso::Session>),
}

pub struct Logins {
    sessions: Sessions<Arc<Login>>,
    plain: Gateway,
    /// The gateway's HTTPS port. It is set only if the console serves HTTPS.
    secure: Option<Gateway>,
    provider: Option<Arc<sso::Provider>>,
    pub cluster: Arc<Cluster>,
}

fn ended() -> Failure {
    Failure(StatusCode::UNAUTHORIZED, "the session has ended".to_owned())
}

impl Login {
    /// The user name that the header of the pages shows.
    pub fn name(&self) -> &str {
        match self {
            Self::Key(_, holder, _) => &holder.user,
            Self::Principal(user, _) => &user.name,
            Self::SingleSignOn(session) => &session.name,
        }
    }
}

impl Logins {
    pub fn new(
        conf: &Configuration,
        http: &HttpSettings,
        host: &str,
        cluster: Arc<Cluster>,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            sessions: Sessions::new(LOGIN_LIFETIME),
            plain: Gateway::read(conf, false, host)?,
            secure: http.secure.as_ref().map(|_| Gateway::read(conf, true, host)).transpose()?,
            provider: sso::Provider::read(conf)?.map(Arc::new),
            cluster,
        })
    }

    /// Returns the gateway's port for a request. It has TLS exactly if the browser uses TLS, so that `aws:SecureTransport` reflects the
    /// visitor's connection.
    pub fn gateway(&self, request: &Parts) -> Gateway {
        let has_tls = request.extensions.get::<OverTls>().is_some();
        let visit = request.extensions.get().map(|Remote(address)| Visit {
            address: *address,
            is_stranger: request.extensions.get::<Stranger>().is_some(),
            cluster: Arc::clone(&self.cluster),
        });
        self.secure.as_ref().filter(|_| has_tls).unwrap_or(&self.plain).during(visit)
    }

    pub fn get(&self, headers: &HeaderMap) -> Option<Arc<Login>> {
        let login = self.sessions.get(sessions::token(headers))?;
        let is_expired = matches!(&*login, Login::Principal(user, _) if user.expires_ms.is_some_and(|end| end <= times::now()));
        (!is_expired).then_some(login)
    }

    /// Ends the login of a request whose credential is no longer valid.
    pub fn revoke(&self, request: &Parts) -> Failure {
        self.sessions.close(sessions::token(&request.headers));
        Failure(
            StatusCode::UNAUTHORIZED,
            "the login has ended: its access key, user or role was revoked or has expired"
                .to_owned(),
        )
    }

    /// Returns the credentials that sign the visitor's requests to S3.
    pub async fn credentials(&self, request: &Parts) -> Result<Arc<Credentials>, Failure> {
        match self.get(&request.headers).as_deref() {
            Some(Login::Key(credentials, holder, proven)) => {
                // The login is checked regularly, because the key stays valid at the gateway when its user's sessions are ended.
                let (asked, last) = (Instant::now(), *proven.lock());
                if asked.duration_since(last) >= PROOF_LIFETIME {
                    let found =
                        Box::pin(sts::identify(&self.gateway(request), credentials)).await?;
                    found.filter(|it| it.continues(holder)).ok_or_else(|| self.revoke(request))?;
                    *proven.lock() = asked;
                }
                Ok(Arc::clone(credentials))
            }
            Some(Login::Principal(user, key)) => {
                key.get_or_try_init(|| self.create_key(user)).await.cloned()
            }
            Some(Login::SingleSignOn(session)) => {
                self.of_role(request, session, Need::Current).await
            }
            None if sessions::token(&request.headers) == GUEST
                && request.extensions.get::<Stranger>().is_none()
                && !self.cluster.checks_access_keys().await =>
            {
                Ok(Arc::new(Credentials::new(
                    ozone_client::user::current(),
                    "unverified".to_owned(),
                )))
            }
            None => Err(ended()),
        }
    }

    /// Returns the credentials that sign a shared link. The session of a role is renewed first, so that the link lasts as long as it can.
    pub async fn lasting_credentials(&self, request: &Parts) -> Result<Arc<Credentials>, Failure> {
        match self.get(&request.headers).as_deref() {
            Some(Login::SingleSignOn(session)) => self.of_role(request, session, Need::Fresh).await,
            _ => self.credentials(request).await,
        }
    }

    fn single_sign_on(&self, request: &Parts) -> Result<Arc<sso::Session>, Failure> {
        match &*self.get(&request.headers).ok_or_else(ended)? {
            Login::SingleSignOn(session) => Ok(Arc::clone(session)),
            _ => Err(Failure::bad_request("this login is not by single sign-on")),
        }
    }

    async fn of_role(
        &self,
        request: &Parts,
        session: &Arc<sso::Session>,
        need: Need,
    ) -> Result<Arc<Credentials>, Failure> {
        let session = Arc::clone(session);
        // This runs in a task, so that a cancelled request cannot lose a refresh token that the provider has just issued.
        let found = tokio::spawn(async move { session.credentials(need).await });
        found.await.map_err(anyhow::Error::from)??.ok_or_else(|| self.revoke(request))
    }

    fn provider(&self) -> Result<&Arc<sso::Provider>, Failure> {
        self.provider
            .as_ref()
            .ok_or_else(|| Failure::bad_request("single sign-on is not configured"))
    }

    async fn create_key(&self, user: &ozone_http::Visitor) -> Result<Arc<Credentials>, Failure> {
        let principal = user.principal.as_str();
        self.cluster.manager.check_key_file(user).await?;
        let client = self.cluster.manager.of(&Visitor(Some(principal.to_owned())))?;
        let key = AccessKey {
            is_for_login: true,
            expires: Some(times::now() + LOGIN_KEY_MS_MAX),
            ..new_key(principal)?
        };
        let credentials = Credentials {
            expires_ms: key.expires,
            ..Credentials::new(key.id.clone(), key.secret.clone())
        };
        let change = Change {
            action: Some(Action::CreateKey(key)),
            creates_user: true,
            ..Change::default()
        };
        match ask(async { Ok::<_, Failure>(Identities(&client).submit(change).await) }).await? {
            Ok(()) => Ok(Arc::new(credentials)),
            Err(error) if is_unsupported(&error) || is_unknown_request_type(&error.to_string()) => {
                let message = "this Ozone Manager cannot create a key for your login; log out, and log in with an access key";
                Err(Failure(StatusCode::NOT_IMPLEMENTED, message.to_owned()))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Verifies a login's access key again. The result is not cached, because that would give a removed administrator time to create a new key.
    pub async fn prove_key(
        &self,
        request: &Parts,
        credentials: &Credentials,
        first: &Holder,
    ) -> Result<Holder, Failure> {
        let holder = match self.cluster.manager.key_status(credentials, &first.user).await? {
            KeyStatus::Valid { is_restricted, sessions_ended } => {
                Some(Holder { is_restricted, sessions_ended, ..first.clone() })
            }
            KeyStatus::Wrong => None,
            KeyStatus::Unknown => sts::identify(&self.gateway(request), credentials).await?,
        };
        holder.filter(|it| it.continues(first)).ok_or_else(|| self.revoke(request))
    }

    /// Verifies a login by single sign-on again. If it is an administrator's, returns the user that it acts as.
    pub async fn prove_administrator(
        &self,
        request: &Parts,
        session: &sso::Session,
    ) -> Result<Option<Visitor>, Failure> {
        let credentials = self.credentials(request).await?;
        sts::identify(&self.gateway(request), &credentials)
            .await?
            .ok_or_else(|| self.revoke(request))?;
        Ok(session.is_administrator().then_some(Visitor(self.provider()?.administrator.clone())))
    }
}
