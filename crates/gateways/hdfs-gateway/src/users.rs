//! One client for each user, so that the Ozone Manager authorizes and audits every call as that user's.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::sync::Arc;

use ozone_client::OzoneClient;
use ozone_client::fs::OzoneFileSystem;
use ozone_config::Configuration;
use quick_cache::sync::Cache;

use crate::host::Host;
use crate::namespace::{Namespace, Supported};
use crate::security::Security;
use crate::settings::View;
use crate::tokens::Tokens;

/// Each has a connection to the Ozone Manager. The connections to datanodes are shared.
const USERS_CACHED_MAX: usize = 1024;

pub struct Users {
    pub client: OzoneClient,
    pub view: View,
    /// In a secure cluster.
    pub tokens: Option<Arc<Tokens>>,
    known: Cache<String, Namespace>,
    support: Arc<Supported>,
}

impl Users {
    pub fn new(
        conf: &Configuration,
        view: View,
        security: Option<&Security>,
        host: &Host,
    ) -> anyhow::Result<Self> {
        let client = host.client(security.map_or(conf, |security| &security.logged_in))?;
        let tokens = security.map(|security| Arc::clone(&security.tokens));
        let users = Self {
            client,
            view,
            tokens,
            known: Cache::new(USERS_CACHED_MAX),
            support: Arc::default(),
        };
        users.check_root();
        Ok(users)
    }

    /// Logs a root that clients cannot use. The gateway still runs, since the bucket or the Ozone Manager may come later.
    fn check_root(&self) {
        let Some((volume, bucket)) = self.view.root.clone() else { return };
        let fs = OzoneFileSystem::with_client(
            self.client.clone(),
            self.view.fs.clone(),
            Some((&volume, &bucket)),
        );
        tokio::spawn(async move {
            if let Err(error) = Box::pin(fs.status("/")).await
                && matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput)
            {
                tracing::warn!(%error, "/{volume}/{bucket} (ozonide.hdfs.root) does not exist or is not a file system bucket");
            }
        });
    }

    pub fn namespace(&self, user: &str) -> Namespace {
        let Ok(namespace) = self.known.get_or_insert_with(user, || {
            let client = match self.tokens {
                Some(_) => self.client.for_proxy_user(user),
                None => self.client.for_simple_user(user),
            };
            let root =
                self.view.root.as_ref().map(|(volume, bucket)| (volume.as_str(), bucket.as_str()));
            let fs = OzoneFileSystem::with_client(client, self.view.fs.clone(), root);
            Ok::<_, Infallible>(Namespace::new(fs, &self.view, self.support.clone()))
        });
        namespace
    }
}
