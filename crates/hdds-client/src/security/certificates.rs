//! Loads a daemon's certificate from disk, requests one from SCM, and renews it.

use std::time::Duration;

use hdds_proto::hdds::{DatanodeDetailsProto, OzoneManagerDetailsProto};
use hdds_security::certificate::{self, KeyPair, Store, Subject, first_end, own_names};
use hdds_security::rotation::is_certificate_due;
use ozone_transport::Credentials;
use ozone_transport::rustls::pki_types::CertificateDer;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::secret_keys::now_ms;
use super::{ScmSecurityClient, SecurityError, SecuritySettings};

/// How often the certificate in use is compared with the clock, which may be set at any time.
const VALIDITY_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The longest pause between two requests while the certificate is not valid.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(300);

/// The daemon that requests a certificate, with the details that identify it to SCM.
#[derive(Clone, Debug)]
pub enum Member {
    /// An Ozone Manager, with its details, the SCM id and the cluster id.
    OzoneManager(OzoneManagerDetailsProto, String, String),
    /// A datanode, with the details that identify it to SCM.
    Datanode(Box<DatanodeDetailsProto>),
}

impl Member {
    fn host(&self) -> &str {
        match self {
            Self::OzoneManager(details, ..) => &details.host_name,
            Self::Datanode(details) => &details.host_name,
        }
    }

    fn subject(&self, user: &str) -> Subject {
        let common_name = format!("{user}@{}", self.host());
        match self {
            Self::OzoneManager(_, scm, cluster) => Subject {
                common_name,
                scm_id: Some(scm.clone()),
                cluster_id: Some(cluster.clone()),
            },
            Self::Datanode(_) => Subject { common_name, scm_id: None, cluster_id: None },
        }
    }
}

/// Everything a daemon needs to obtain, store and renew its certificate.
#[derive(Clone)]
pub struct Holder {
    /// The identity of the daemon.
    pub member: Member,
    /// The daemon's short user name, which goes into the certificate's subject.
    pub user: String,
    /// The on-disk store of the daemon's key and certificates.
    pub store: Store,
    /// The client of SCM, which signs certificates.
    pub scm: ScmSecurityClient,
    /// The key length and renewal times.
    pub settings: SecuritySettings,
    /// The TLS credentials into which the certificate is installed.
    pub credentials: Credentials,
}

/// Installs the stored certificate `serial` for TLS, or requests a new one if it is missing,
/// invalid or due for renewal. Returns the serial number in use.
///
/// # Errors
/// SCM does not sign, or the files cannot be written.
pub async fn keep_certificate(
    holder: &Holder,
    serial: Option<&str>,
) -> Result<String, SecurityError> {
    let (store, bits) = (holder.store.clone(), holder.settings.key_bits);
    let key = blocking(move || store.key_or_new(bits)).await?;
    let known = match serial {
        Some(serial) => holder.store.chain(serial).unwrap_or_else(|error| {
            tracing::warn!(%error, "the certificate is corrupt; requesting a new one");
            None
        }),
        None => None,
    };
    let roots = holder.store.roots().unwrap_or_default();
    let show = |chain| {
        Store::show(&holder.credentials, &key, chain, &roots)
            .map(|()| serial.unwrap_or_default().to_owned())
    };
    let known = known.unwrap_or_default();
    if !known.is_empty() && !is_due(&known, &roots, &holder.settings, now_ms()) {
        match show(&known) {
            Ok(serial) => return Ok(serial),
            Err(error) => tracing::warn!(%error, "requesting a new certificate"),
        }
    }
    let invalid = certificate::why_invalid(&known, now_ms());
    if let Some(why) = &invalid {
        tracing::warn!("{why}; requesting a new one");
    }
    let chain = ask(holder, &key).await?;
    if let Some(why) = certificate::why_invalid(&chain, now_ms()) {
        tracing::error!(
            "SCM issued an invalid certificate: {why}; compare its clock with this machine's"
        );
        if !known.is_empty()
            && invalid.is_none()
            && let Ok(serial) = show(&known)
        {
            return Ok(serial);
        }
    }
    check_cluster(&chain, &known)?;
    let serial = holder.store.keep(&chain)?;
    Store::show(&holder.credentials, &key, &chain, &holder.store.roots()?)?;
    tracing::info!(serial, "SCM signed the certificate of this daemon");
    Ok(serial)
}

/// Fails if certificates from SCM name a different cluster than the daemon's `own` chain. Otherwise
/// that cluster's root would be trusted permanently.
fn check_cluster(
    received: &[CertificateDer<'_>],
    own: &[CertificateDer<'_>],
) -> Result<(), SecurityError> {
    let Some(own) = own.first().and_then(certificate::cluster_id) else { return Ok(()) };
    match received.first().and_then(certificate::cluster_id).filter(|found| *found != own) {
        Some(found) => Err(SecurityError::new(format!(
            "cluster id mismatch: SCM sent a certificate of the cluster {found}, not of {own}; check the SCM addresses"
        ))),
        None => Ok(()),
    }
}

async fn ask(
    holder: &Holder,
    key: &KeyPair,
) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
    let subject = holder.member.subject(&holder.user);
    let csr = certificate::request(key, &subject, &own_names(holder.member.host()), false)?;
    match &holder.member {
        Member::OzoneManager(details, ..) => {
            holder.scm.for_ozone_manager(details.clone(), csr).await
        }
        Member::Datanode(details) => holder.scm.for_datanode((**details).clone(), csr).await,
    }
}

/// Whether a certificate must be renewed: it is not valid now, or it or one of its issuers expires
/// soon.
fn is_due(
    chain: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
    settings: &SecuritySettings,
    now: u64,
) -> bool {
    let own = chain.get(..1).unwrap_or_default();
    let last_root_ends = roots.chunks(1).map(first_end).max().unwrap_or(0);
    certificate::why_invalid(own, now).is_some()
        || is_certificate_due(first_end(own), now, settings.renew_before)
        || settings.root_rotation().is_outlived(first_end(chain), last_root_ends, now)
}

fn names_host(holder: &Holder, serial: &str) -> bool {
    let chain = holder.store.chain(serial).ok().flatten().unwrap_or_default();
    chain.first().is_none_or(|own| certificate::names_host(own, holder.member.host()))
}

/// Renews the certificate before it expires or if the host has a new name or address, and learns new roots, until `stop`.
/// `changed` is called with each new serial number.
pub async fn renew_certificates(
    holder: Holder,
    serial: String,
    changed: impl Fn(&str) + Send,
    stop: CancellationToken,
) {
    follow_authority(holder, serial, changed, &Notify::new(), stop).await;
}

/// As [`renew_certificates`], and checks at once when `scm_changed` is notified. A rebuilt SCM has a new root and does not know the
/// old one, so the daemon enrols again. That SCM has authenticated itself, and its root names the daemon's cluster.
pub async fn follow_authority(
    holder: Holder,
    mut serial: String,
    changed: impl Fn(&str) + Send,
    scm_changed: &Notify,
    stop: CancellationToken,
) {
    let mut retry = VALIDITY_CHECK_INTERVAL;
    // A new name or address causes a renewal only if the previous renewal has brought all names.
    // Otherwise an SCM that omits one would cause endless renewals.
    let (mut must_renew, mut scm_signs_names) = (false, true);
    // The first check runs immediately, because the root may have been rotated while this daemon
    // was down.
    loop {
        let Some(roots) = stop.run_until_cancelled(holder.scm.roots()).await else { return };
        must_renew |= scm_signs_names && !names_host(&holder, &serial);
        let is_checked = roots.as_ref().is_ok_and(|roots| !roots.is_empty());
        match roots {
            Ok(roots) => {
                let own = holder.credentials.own_chain();
                must_renew |= is_orphaned(&own, &roots);
                for root in roots {
                    let kept = check_cluster(std::slice::from_ref(&root), &own)
                        .and_then(|()| Ok(holder.store.keep_root(&root)?));
                    if let Err(error) = kept {
                        tracing::warn!(%error, "failed to store a root CA certificate");
                    }
                }
            }
            Err(error) => tracing::debug!(%error, "failed to refresh the root CA certificates"),
        }
        let kept = keep_certificate(&holder, Some(&*serial).filter(|_| !must_renew));
        let Some(kept) = stop.run_until_cancelled(kept).await else { return };
        match kept {
            Ok(now) if now != serial => {
                (must_renew, scm_signs_names) = (false, names_host(&holder, &now));
                changed(&now);
                serial = now;
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "failed to renew the certificate; retrying"),
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = next_look(&holder, must_renew || !is_checked, &mut retry) => {}
            () = scm_changed.notified() => retry = VALIDITY_CHECK_INTERVAL,
        }
    }
}

/// Whether the SCM of a daemon's own cluster no longer has the root of its certificate.
fn is_orphaned(own: &[CertificateDer<'_>], roots: &[CertificateDer<'_>]) -> bool {
    !roots.is_empty()
        && check_cluster(roots, own).is_ok()
        && own.last().is_some_and(|root| {
            certificate::about(root).is_ok_and(|it| it.subject == it.issuer)
                && roots.iter().all(|known| **known != **root)
        })
}

/// Waits until the next periodic certificate check, or only for the `retry` backoff if the
/// last one `has_failed` or the certificate in use is invalid.
async fn next_look(holder: &Holder, has_failed: bool, retry: &mut Duration) {
    let (began, interval) = (Instant::now(), holder.settings.root_rotation().look());
    while let Some(left) = interval.checked_sub(began.elapsed()).filter(|left| !left.is_zero()) {
        tokio::time::sleep(left.min(VALIDITY_CHECK_INTERVAL)).await;
        let chain = holder.credentials.own_chain();
        if !has_failed
            && certificate::why_invalid(chain.get(..1).unwrap_or_default(), now_ms()).is_none()
        {
            *retry = VALIDITY_CHECK_INTERVAL;
        } else if began.elapsed() >= *retry {
            *retry = (*retry * 2).min(RETRY_INTERVAL_MAX);
            return;
        }
    }
}

async fn blocking<T: Send + 'static, E>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, SecurityError>
where
    SecurityError: From<E>,
    E: Send + 'static,
{
    let done = tokio::task::spawn_blocking(work).await;
    Ok(done.map_err(|error| SecurityError::new(error.to_string()))??)
}

#[cfg(test)]
mod tests {
    use hdds_security::certificate::{Authority, Role};

    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn issue(cluster_id: &str) -> Vec<CertificateDer<'static>> {
        let (key, year) =
            (|| KeyPair::generate(2048).unwrap(), Duration::from_millis(365 * DAY_MS));
        let root = Authority::root((key(), 1), "scm", &[], "scm", cluster_id, 5 * year).unwrap();
        let subject = Subject { common_name: "dn".to_owned(), scm_id: None, cluster_id: None };
        let csr = certificate::request(root.key(), &subject, &[], false).unwrap();
        root.sign(&csr, 2, Role::Daemon, 2048, year).unwrap()
    }

    #[test]
    fn a_certificate_that_is_not_valid_yet_is_replaced_but_not_by_one_of_another_cluster() {
        let mut conf = ozone_config::Configuration::default();
        conf.set("ozone.security.enabled", "true");
        conf.set("hadoop.security.authentication", "kerberos");
        let settings = SecuritySettings::read(&conf).unwrap().unwrap();
        let chain = issue("CID-1");
        assert!(!is_due(&chain, &chain[1..], &settings, now_ms()));
        assert!(is_due(&chain, &chain[1..], &settings, now_ms() - 400 * DAY_MS));

        check_cluster(&chain[1..], &chain).unwrap();
        check_cluster(&issue("CID-2"), &chain).unwrap_err();
    }

    #[test]
    fn a_daemon_enrols_again_only_with_a_new_root_of_its_own_cluster() {
        let (own, rebuilt) = (issue("CID-1"), issue("CID-1"));
        assert!(is_orphaned(&own, &rebuilt[1..]));
        assert!(!is_orphaned(&own, &[&rebuilt[1..], &own[1..]].concat()));
        assert!(!is_orphaned(&own, &issue("CID-2")[1..]));
        assert!(!is_orphaned(&own, &[]));
    }
}
