//! Calls the KMS while a request is prepared, for the cipher of a bucket or the data key of a file.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use hadoop_kms::{EncryptedKey, KeyCache, KmsAddress, KmsClient, KmsError, KmsSettings};
use om_core::encryption::{self, Wanted};
use om_core::{Failure, OmError, tables};
use om_proto::{
    BucketEncryptionInfoProto, CipherSuiteProto, CryptoProtocolVersionProto,
    FileEncryptionInfoProto, OmRequest, Status,
};
use ozone_config::{ConfigError, Configuration, Unit};
use ozone_daemon::tasks;
use ozone_db::DbError;
use tokio_util::sync::CancellationToken;

use crate::tables::Tables;
use crate::users;

/// The only cipher of files (`CipherSuite.AES_CTR_NOPADDING`).
const AES_CTR: &str = "AES/CTR/NoPadding";

/// The OM's KMS settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `hadoop.security.key.provider.path` verbatim, as it is returned to clients.
    pub path: Option<String>,
    /// The parsed provider path, if it is a valid KMS address.
    pub address: Option<KmsAddress>,
    /// The settings of the KMS client.
    pub kms: KmsSettings,
    /// The schedule for prefetching data keys after startup.
    warm_up: WarmUp,
}

/// The schedule for prefetching encrypted data keys (Java's `EDEKCacheLoader`).
#[derive(Clone, Debug)]
struct WarmUp {
    /// `ozone.om.edekcacheloader.initial.delay.ms`, 3 s.
    delay: Duration,
    /// `ozone.om.edekcacheloader.interval.ms`, 1 s: between tries.
    interval: Duration,
    /// `ozone.om.edekcacheloader.max-retries`, 10 tries.
    tries_max: u32,
}

impl Settings {
    /// Reads the KMS settings. As in Java Ozone, an unusable provider is logged and ignored,
    /// because clusters without encrypted buckets share such settings.
    ///
    /// # Errors
    /// A value is malformed.
    pub(crate) fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        let path = KmsAddress::configured(conf)?;
        let address = match path.as_deref().map(KmsAddress::parse) {
            Some(Ok(address)) => Some(address),
            Some(Err(error)) => {
                tracing::error!(%error, "failed to set up the KMS client; bucket encryption is unavailable");
                None
            }
            None => None,
        };
        let milliseconds = |key: &str, default: u64| {
            conf.duration(key, Duration::from_millis(default), Unit::Milliseconds)
        };
        Ok(Self {
            path,
            address,
            kms: KmsSettings::load(conf)?,
            warm_up: WarmUp {
                delay: milliseconds("ozone.om.edekcacheloader.initial.delay.ms", 3000)?,
                interval: milliseconds("ozone.om.edekcacheloader.interval.ms", 1000)?,
                tries_max: conf.integer("ozone.om.edekcacheloader.max-retries", 10)?,
            },
        })
    }
}

/// The KMS client, with a cache of encrypted data keys.
pub(crate) struct KeyProvider {
    client: KmsClient,
    ready: KeyCache,
    warm_up: WarmUp,
}

impl KeyProvider {
    /// Creates the KMS client. Returns `None` if no usable KMS is configured.
    pub fn new(conf: &Configuration, settings: &Settings) -> Option<Self> {
        let address = settings.address.clone()?;
        let client = KmsClient::new(conf, address, &users::process_user(), settings.kms.clone())
            .inspect_err(|error| tracing::error!(%error, "failed to set up the KMS client; bucket encryption is unavailable"))
            .ok()?;
        Some(Self {
            ready: KeyCache::new(client.clone()),
            client,
            warm_up: settings.warm_up.clone(),
        })
    }

    async fn cipher(&self, key_name: String) -> Result<BucketEncryptionInfoProto, OmError> {
        let Some(metadata) = self.client.metadata(&key_name).await.map_err(to_om_error)? else {
            let message = format!("Bucket encryption key {key_name} doesn't exist.");
            return Err(OmError::new(Status::BucketEncryptionKeyNotFound, message));
        };
        if metadata.cipher != AES_CTR {
            let message = format!(
                "Bucket encryption key {key_name} is for {}; only {AES_CTR} is supported",
                metadata.cipher
            );
            return Err(OmError::new(Status::UnknownCipherSuite, message));
        }
        self.ready.warm_up(&key_name).await.map_err(to_om_error)?;
        Ok(BucketEncryptionInfoProto {
            key_name,
            suite: Some(CipherSuiteProto::AesCtrNopadding.into()),
            crypto_protocol_version: Some(CryptoProtocolVersionProto::EncryptionZones.into()),
        })
    }

    async fn data_key(
        &self,
        bucket: BucketEncryptionInfoProto,
    ) -> Result<FileEncryptionInfoProto, OmError> {
        let (suite, version) = (bucket.suite(), bucket.crypto_protocol_version());
        let EncryptedKey { key_name, version_name, iv, material } =
            self.ready.next(&bucket.key_name).await.map_err(to_om_error)?;
        Ok(FileEncryptionInfoProto {
            suite: suite.into(),
            crypto_protocol_version: version.into(),
            key: material.into(),
            iv: iv.into(),
            key_name,
            ez_key_version_name: version_name,
        })
    }

    /// Prefetches data keys for each of the named bucket keys.
    async fn warm_up(&self, key_names: &BTreeSet<String>) -> Result<(), KmsError> {
        for key_name in key_names {
            self.ready.warm_up(key_name).await?;
        }
        Ok(())
    }
}

/// Maps a KMS failure to `INTERNAL_ERROR`, since the client is not at fault.
fn to_om_error(error: KmsError) -> OmError {
    OmError::new(Status::InternalError, error.to_string())
}

impl KeyProvider {
    /// Fills in what a prepared request needs of the key management server.
    pub(crate) async fn provide_keys(
        &self,
        tables: &Tables,
        request: &mut OmRequest,
    ) -> Result<(), OmError> {
        let wanted =
            tables.look(|ns| encryption::wanted(request, ns)).map_err(Failure::into_error)?;
        match wanted {
            None => {}
            Some(Wanted::Cipher { key_name }) => {
                let info = Box::pin(self.cipher(key_name)).await?;
                encryption::provide_cipher(request, info);
            }
            Some(Wanted::DataKey(bucket)) => {
                let info = Box::pin(self.data_key(bucket)).await?;
                encryption::provide_data_key(request, info);
            }
        }
        Ok(())
    }
}

/// Makes data keys ready for all encrypted buckets, so that the first files after a start need not
/// wait (`OzoneManager.initializeEdekCache`).
pub(crate) async fn warm_up(
    provider: Arc<KeyProvider>,
    tables: Arc<Tables>,
    stop: CancellationToken,
) {
    let WarmUp { delay, interval, tries_max } = provider.warm_up.clone();
    let mut wait = delay;
    for _ in 0..tries_max {
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = stop.cancelled() => return,
        }
        wait = interval;
        let read = tables.clone();
        let names = tasks::spawn_blocking(move || keys_of_buckets(&read)).await;
        let error = match names {
            Ok(Ok(names)) => match provider.warm_up(&names).await {
                Ok(()) => return,
                Err(error) => error.to_string(),
            },
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        tracing::info!(error, "failed to prefetch data keys for encrypted buckets from the KMS");
    }
}

/// Returns the encryption key names of all encrypted buckets.
fn keys_of_buckets(current: &Tables) -> Result<BTreeSet<String>, DbError> {
    let mut names = BTreeSet::new();
    let mut malformed = None;
    let mut visit = |key: &[u8], value: &[u8]| {
        match tables::BUCKET.decode(key, value.to_vec().into()) {
            Ok(bucket) => names.extend(bucket.beinfo.map(|info| info.key_name)),
            Err(error) => malformed = Some(error),
        }
        ControlFlow::Continue(())
    };
    current.look(|ns| ns.scan_prefix(tables::BUCKET.slot, b"", None, &mut visit))?;
    malformed.map_or(Ok(names), Err)
}
