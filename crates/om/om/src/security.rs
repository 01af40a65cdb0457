//! What an Ozone Manager has in a secure cluster: its certificate, the keys of tokens, and the tokens themselves.

mod access_control;
mod block_tokens;
mod delegation;
mod overdue_key;
mod token_keys;

use std::time::Duration;

use anyhow::Context;
use cluster_clock::ClusterClock;
use hadoop_auth::NameRules;
use hadoop_rpc::sasl::Rule;
use hdds_client::scm::ScmBlockClient;
use hdds_client::security::{
    Holder, Member, ScmSecurityClient, SecretKeySource, SecuritySettings, Service as Daemon,
    keep_certificate, renew_certificates,
};
use hdds_proto::hdds::OzoneManagerDetailsProto;
use hdds_security::certificate::{Files, Store};
use ozone_config::{Configuration, Unit};
use ozone_daemon::directories::security_directory;
use ozone_daemon::properties;
use ozone_daemon::tasks;
use ozone_transport::Credentials;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::init::{self, Version};
use crate::settings::Settings;
use crate::{admin, rpc};

pub(crate) use access_control::{AccessControl, Secured};
pub(crate) use delegation::Tokens;

/// The `VERSION` key that holds the serial number of the OM's certificate.
const SERIAL: &str = "omCertSerialId";
/// Folder of keys and certificates in the metadata directory.
const FOLDER: &str = "om";

/// The service-level ACL of each protocol on the RPC port.
pub(crate) const RULES: [Rule; 4] = [
    Rule { protocol: rpc::PROTOCOL, list: "ozone.om.security.client.protocol.acl", caller: None },
    Rule { protocol: admin::ADMIN, list: "ozone.om.security.admin.protocol.acl", caller: None },
    Rule {
        protocol: admin::INTER_SERVICE,
        list: "ozone.om.security.admin.protocol.acl",
        caller: Some("ozone.om.kerberos.principal"),
    },
    Rule {
        protocol: admin::RECONFIGURE,
        list: "ozone.security.reconfigure.protocol.acl",
        caller: None,
    },
];

/// An OM's certificate, secret keys and token settings. It exists only in a secure cluster.
pub(crate) struct Security {
    pub settings: SecuritySettings,
    pub secrets: SecretKeySource,
    /// TLS of the ports for other daemons, and of the one for S3 gateways.
    pub credentials: Credentials,
    /// `ozone.manager.delegation.token.renew-interval`.
    pub renew_interval: Duration,
    /// `ozone.manager.delegation.token.max-lifetime`.
    pub life_max: Duration,
    /// `ozone.manager.delegation.remover.scan.interval`, 1 hour.
    pub removal_interval: Duration,
    clock: ClusterClock,
    holder: Holder,
    serial: String,
}

impl Security {
    /// Gets a certificate if there is none yet, and begins to fetch keys.
    pub async fn open(
        conf: &Configuration,
        settings: &Settings,
        version: &Version,
    ) -> anyhow::Result<Option<Self>> {
        let Some(security) = SecuritySettings::read(conf)? else { return Ok(None) };
        let scm = ScmSecurityClient::from_conf(conf, Daemon::OzoneManager)?;
        let folder = security_directory(conf, &settings.metadata_directory)?.join(FOLDER);
        let store = Store::new(&folder, Files::read(conf)?);
        let path = init::version_path(&settings.directory);
        let mut pairs = properties::read(&path)?.unwrap_or_default();
        let serial = pairs.get(SERIAL).cloned();
        let host = settings.rpc.host.clone();
        let (principal, _) = SecuritySettings::principal(conf, Daemon::OzoneManager, &host)?;
        let scm_blocks = ScmBlockClient::from_conf(conf, "")?;
        scm_blocks.expect_cluster(&version.cluster_id);
        let member = Member::OzoneManager(
            OzoneManagerDetailsProto {
                uuid: version.om_id.clone(),
                ip_address: host.clone(),
                host_name: host,
                ports: Vec::new(),
            },
            match &serial {
                // The SCM id is needed only to request a new certificate.
                Some(_) => String::new(),
                None => scm_blocks.get_scm_info().await.context("failed to get the SCM id")?.scm_id,
            },
            version.cluster_id.clone(),
        );
        let credentials = Credentials::default();
        let holder = Holder {
            member,
            user: NameRules::read(conf)?.short(&principal)?,
            store,
            scm: scm.clone(),
            settings: security.clone(),
            credentials: credentials.clone(),
        };
        let now = keep_certificate(&holder, serial.as_deref()).await;
        let now = now.context("failed to get a certificate for this Ozone Manager")?;
        if serial.as_ref() != Some(&now) {
            pairs.insert(SERIAL.to_owned(), now.clone());
            properties::write(&path, &pairs)?;
        }
        let days = |key, days: u64| {
            conf.duration(key, Duration::from_secs(days * 86_400), Unit::Milliseconds)
        };
        Ok(Some(Self {
            secrets: SecretKeySource::new(scm, &security),
            settings: security,
            credentials,
            renew_interval: days("ozone.manager.delegation.token.renew-interval", 1)?,
            removal_interval: conf.duration(
                "ozone.manager.delegation.remover.scan.interval",
                Duration::from_secs(3600),
                Unit::Milliseconds,
            )?,
            life_max: days("ozone.manager.delegation.token.max-lifetime", 7)?,
            clock: settings.clock.clone(),
            holder,
            serial: now,
        }))
    }

    /// Renews keys and certificates until `stop`.
    pub fn run(
        &self,
        directory: &std::path::Path,
        stop: &CancellationToken,
    ) -> [JoinHandle<()>; 3] {
        let path = init::version_path(directory);
        let changed = move |serial: &str| {
            let written =
                properties::read(&path).map(Option::unwrap_or_default).and_then(|mut pairs| {
                    pairs.insert(SERIAL.to_owned(), serial.to_owned());
                    properties::write(&path, &pairs)
                });
            if let Err(error) = written {
                tracing::warn!(%error, "failed to save the serial number of the new certificate");
            }
        };
        [
            tasks::spawn(self.secrets.clone().run(stop.clone())),
            tasks::spawn(overdue_key::watch(
                self.secrets.clone(),
                self.settings.key_rotation(),
                self.clock.clone(),
                stop.clone(),
            )),
            tasks::spawn(renew_certificates(
                self.holder.clone(),
                self.serial.clone(),
                changed,
                stop.clone(),
            )),
        ]
    }

    /// The credentials for TLS, if it is enabled.
    pub fn tls(&self) -> Option<&Credentials> {
        self.settings.tls.then_some(&self.credentials)
    }

    /// The roots that clients should trust, each in PEM.
    pub fn roots(&self) -> Vec<String> {
        let roots = self.holder.store.roots().unwrap_or_default();
        roots
            .iter()
            .map(|root| hdds_security::certificate::to_pem(std::slice::from_ref(root)))
            .collect()
    }
}
