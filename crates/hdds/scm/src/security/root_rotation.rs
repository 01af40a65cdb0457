//! Rotates the root CA of a running cluster.
//! [`RootRotation`](hdds_security::rotation::RootRotation) defines the schedule.
//!
//! The leader creates a root, waits until the other SCMs trust it, and uses it to sign its own new
//! key. A follower whose certificates are due asks the leader to sign. No step is coordinated or
//! needs a rollback: after a crash or an election, the leader starts over with another root. The
//! private key of a rotated root is never written to disk.

use std::sync::Arc;

use anyhow::ensure;
use futures_util::future::join_all;
use hdds_proto::hdds::NodeType;
use hdds_security::certificate::{Authority, KeyPair, first_end};
use hdds_security::rotation::Announcement;
use ozone_config::Configuration;
use ozone_daemon::tasks;
use tokio::time::timeout;

use super::Security;
use super::signers::{Signers, serial};
use crate::rpc::Service;

const ENABLED: &str = "hdds.x509.ca.rotation.enabled";
const DAY_MS: u64 = 86_400_000;

/// Whether root CA rotation is enabled. By default it is enabled only without Kerberos, where no
/// member can be a Java SCM, which could not follow the rotation.
pub(super) fn is_enabled(conf: &Configuration) -> anyhow::Result<bool> {
    Ok(conf.boolean(ENABLED, hadoop_auth::method(conf)? == hadoop_auth::Method::Keys)?)
}

struct Rotation<'a> {
    service: &'a Service,
    security: &'a Arc<Security>,
    /// The root that this SCM has announced, and when.
    announced: Option<(Arc<Authority>, u64)>,
}

/// Periodically checks whether this SCM's certificates are due, and advances the rotation. Never
/// returns.
pub(super) async fn run(service: &Service, security: &Arc<Security>) {
    let mut rotation = Rotation { service, security, announced: None };
    let look = security.settings.root_rotation().look();
    loop {
        if let Err(error) = rotation.step().await {
            tracing::warn!(
                error = format!("{error:#}"),
                "failed to renew the certificates of this SCM; retrying"
            );
        }
        tokio::time::sleep(look).await;
    }
}

impl Rotation<'_> {
    /// A doubt must not delay a rotation: an early one is harmless, because the old root stays trusted until it has certainly expired.
    fn now_ms(&self) -> u64 {
        self.service.shared.clock().now().latest_ms()
    }

    async fn step(&mut self) -> anyhow::Result<()> {
        let (signers, times) = (&self.security.signers, self.security.settings.root_rotation());
        if !signers.own.others.is_empty() {
            match signers.own.leader.roots().await {
                Ok(roots) => self.on_disk(move |signers| signers.trust(&roots)).await?,
                Err(error) => tracing::debug!(%error, "failed to refresh the root CA certificates"),
            }
        }
        let ends = first_end(signers.keys().own.chain());
        if !times.is_due(ends, self.now_ms()) {
            self.announced = None;
            return Ok(());
        }
        let days = ends.saturating_sub(self.now_ms()) / DAY_MS;
        ensure!(
            self.security.rotates_root,
            "the certificates expire in {days} days, and TLS will then fail in the whole cluster: set {ENABLED} to true"
        );
        let new_ends =
            self.now_ms().saturating_add(self.security.settings.authority_life.as_millis() as u64);
        ensure!(
            !times.is_due(new_ends, self.now_ms()),
            "hdds.x509.max.duration has to be more than twice hdds.x509.renew.grace.duration"
        );
        if self.service.shared.read(|core| core.leader_term.is_some()) {
            self.lead(ends).await
        } else {
            self.follow().await
        }
    }

    async fn lead(&mut self, ends: u64) -> anyhow::Result<()> {
        let Some((root, at)) = self.announced.clone() else { return self.announce().await };
        let (own, times) = (&self.security.signers.own, self.security.settings.root_rotation());
        let mut questions = Vec::new();
        for (_, other) in &own.others {
            questions.push(timeout(times.look().min(5 * super::PAUSE), other.own_roots()));
        }
        let mut lacking = Vec::new();
        for (roots, (address, _)) in join_all(questions).await.into_iter().zip(&own.others) {
            if !matches!(roots, Ok(Ok(roots)) if root.chain().iter().all(|new| roots.contains(new)))
            {
                lacking.push(address.as_str());
            }
        }
        let members = own.others.len() + 1;
        if !times.may_sign(
            Announcement { at, trusting: members - lacking.len(), members },
            ends,
            self.now_ms(),
        ) {
            ensure!(
                lacking.is_empty(),
                "the new root CA is not trusted yet by {}: they are unreachable, or run Java Ozone",
                lacking.join(", ")
            );
            return Ok(());
        }
        let key = self.on_disk(Signers::next_key).await?;
        let chain = own.sign(&root, &key, self.service.next_serial().await?)?;
        for certificate in &chain {
            self.service.note_certificate(serial(certificate), certificate, NodeType::Scm).await?;
        }
        self.on_disk(move |signers| signers.replace(key, chain, Some(root))).await?;
        tracing::info!("this SCM now issues certificates under the new root CA");
        Ok(())
    }

    async fn announce(&mut self) -> anyhow::Result<()> {
        let serial = self.service.next_serial().await?;
        let made = self.on_disk(move |signers| {
            let root =
                signers.own.root(KeyPair::generate(signers.own.settings.key_bits)?, serial)?;
            signers.trust(root.chain())?;
            Ok(root)
        });
        self.announced = Some((Arc::new(made.await?), self.now_ms()));
        tracing::info!(serial, "published a new root CA certificate");
        Ok(())
    }

    async fn follow(&self) -> anyhow::Result<()> {
        let own = &self.security.signers.own;
        if own.others.is_empty()
            || own
                .settings
                .root_rotation()
                .is_due(first_end(&own.leader.signers().await?), self.now_ms())
        {
            return Ok(());
        }
        let key = self.on_disk(Signers::next_key).await?;
        let chain = own.leader.for_scm(own.details.clone(), own.request(&key)?).await?;
        self.on_disk(move |signers| signers.replace(key, chain, None)).await?;
        tracing::info!("the leader issued a new certificate for this SCM");
        Ok(())
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Signers) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let security = self.security.clone();
        tasks::spawn_blocking(move || work(&security.signers)).await?
    }
}
