//! Kerberos authentication to the servers of a provider: SPNEGO once, then the server's cookie.

use std::collections::HashMap;
use std::sync::Arc;

use hadoop_auth::{AuthError, Login, Method, NameRules};
use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use ozone_config::{ConfigError, Configuration};
use parking_lot::Mutex;

const COOKIE: &str = "hadoop.auth=";

pub(crate) struct Spnego {
    login: Arc<Login>,
    names: Arc<NameRules>,
    /// The latest authentication cookie of each KMS server, by server URL.
    cookies: Mutex<HashMap<String, Credential>>,
}

/// A header that authenticates a request.
#[derive(Clone)]
pub(crate) struct Credential {
    pub name: HeaderName,
    pub value: HeaderValue,
    /// The short name of the user that it authenticates.
    pub user: String,
}

impl Spnego {
    /// Reads the Kerberos login from the configuration. Returns `None` if Kerberos is not enabled.
    pub fn read(conf: &Configuration) -> Result<Option<Self>, ConfigError> {
        if hadoop_auth::method(conf)? != Method::Kerberos {
            return Ok(None);
        }
        let (login, names) = (Login::shared(conf)?, Arc::new(NameRules::read(conf)?));
        Ok(Some(Self { login, names, cookies: Mutex::default() }))
    }

    /// The cookie of the last authentication to a server. It may have expired.
    pub fn cookie(&self, server: &str) -> Option<Credential> {
        self.cookies.lock().get(server).cloned()
    }

    /// Returns an `Authorization` header with a Kerberos ticket for `server`, valid for one
    /// request.
    pub async fn ticket(&self, server: &str) -> Result<Credential, String> {
        let uri = server.parse::<Uri>().map_err(|error| error.to_string())?;
        let host = uri.host().unwrap_or_default().to_owned();
        let (login, names) = (self.login.clone(), self.names.clone());
        let made = tokio::task::spawn_blocking(move || {
            Ok::<_, AuthError>((login.authorization(&host)?, names.short(&login.principal()?)?))
        });
        let made = made.await.map_err(|error| error.to_string())?;
        let (text, user) = made.map_err(|error| error.to_string())?;
        let mut value = HeaderValue::try_from(text).map_err(|error| error.to_string())?;
        value.set_sensitive(true);
        Ok(Credential { name: header::AUTHORIZATION, value, user })
    }

    /// Keeps the cookie that a server set in its response to a ticket.
    pub fn keep_cookie(&self, server: &str, ticket: Credential, response: &HeaderMap) {
        let cookies = response.get_all(header::SET_COOKIE).iter();
        let mut pairs = cookies.filter_map(|cookie| cookie.to_str().ok()?.split(';').next());
        let pair = pairs.rfind(|pair| pair.starts_with(COOKIE));
        if let Some(Ok(mut value)) = pair.map(HeaderValue::try_from) {
            value.set_sensitive(true);
            let cookie = Credential { name: header::COOKIE, value, user: ticket.user };
            self.cookies.lock().insert(server.to_owned(), cookie);
        }
    }
}
