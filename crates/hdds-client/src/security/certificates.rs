//! The certificate of a daemon: found on its disk, asked for, renewed.

use hdds_proto::hdds::{DatanodeDetailsProto, OzoneManagerDetailsProto};
use hdds_security::certificate::{self, KeyPair, Store, Subject, first_end, own_names};
use hdds_security::rotation::is_certificate_due;
use ozone_transport::Credentials;
use ozone_transport::rustls::pki_types::CertificateDer;
use tokio_util::sync::CancellationToken;

use super::secret_keys::now_ms;
use super::{ScmSecurityClient, SecurityError, SecuritySettings};

/// Who asks for a certificate.
#[derive(Clone, Debug)]
pub enum Member {
    /// An Ozone Manager, with the ids of SCM and cluster.
    OzoneManager(OzoneManagerDetailsProto, String, String),
    /// A datanode.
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

/// What a daemon needs to keep its certificate.
#[derive(Clone)]
pub struct Holder {
    /// Who it is.
    pub member: Member,
    /// Its short user name.
    pub user: String,
    /// Where its files are.
    pub store: Store,
    /// Who signs.
    pub scm: ScmSecurityClient,
    /// Bits and times.
    pub settings: SecuritySettings,
    /// Where the certificate is shown.
    pub credentials: Credentials,
}

/// Shows the certificate of the number `serial`, or a new one if there is none that is good. Returns its number.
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
    if let Some(chain) = known.filter(|chain| !is_due(chain, &roots, &holder.settings)) {
        match Store::show(&holder.credentials, &key, &chain, &roots) {
            Ok(()) => return Ok(serial.unwrap_or_default().to_owned()),
            Err(error) => tracing::warn!(%error, "requesting a new certificate"),
        }
    }
    ask(holder, &key).await
}

async fn ask(holder: &Holder, key: &KeyPair) -> Result<String, SecurityError> {
    let subject = holder.member.subject(&holder.user);
    let csr = certificate::request(key, &subject, &own_names(holder.member.host()), false)?;
    let chain = match &holder.member {
        Member::OzoneManager(details, ..) => {
            holder.scm.for_ozone_manager(details.clone(), csr).await?
        }
        Member::Datanode(details) => holder.scm.for_datanode((**details).clone(), csr).await?,
    };
    let serial = holder.store.keep(&chain)?;
    let roots = holder.store.roots()?;
    Store::show(&holder.credentials, key, &chain, &roots)?;
    tracing::info!(serial, "SCM signed the certificate of this daemon");
    Ok(serial)
}

/// Whether a certificate, or one that signed it, ends so soon that another one should be had.
fn is_due(
    chain: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
    settings: &SecuritySettings,
) -> bool {
    let own_ends = first_end(chain.get(..1).unwrap_or_default());
    let last_root_ends = roots.chunks(1).map(first_end).max().unwrap_or(0);
    is_certificate_due(own_ends, now_ms(), settings.renew_before)
        || settings.root_rotation().is_outlived(first_end(chain), last_root_ends, now_ms())
}

fn names_host(holder: &Holder, serial: &str) -> bool {
    let chain = holder.store.chain(serial).ok().flatten().unwrap_or_default();
    chain.first().is_none_or(|own| certificate::names_host(own, holder.member.host()))
}

/// Renews the certificate before it expires or if the host has a new name or address, and learns new roots, until `stop`.
/// `changed` is called with each new serial number.
pub async fn renew_certificates(
    holder: Holder,
    mut serial: String,
    changed: impl Fn(&str) + Send,
    stop: CancellationToken,
) {
    // The first look is at once: there may be a new root since this daemon last ran.
    let mut looks = tokio::time::interval(holder.settings.root_rotation().look());
    looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Once for each start: an SCM that leaves a name out would otherwise be asked for ever.
    let mut has_moved = !names_host(&holder, &serial);
    while stop.run_until_cancelled(looks.tick()).await.is_some() {
        let Some(roots) = stop.run_until_cancelled(holder.scm.roots()).await else { return };
        match roots {
            Ok(roots) => {
                for root in roots {
                    if let Err(error) = holder.store.keep_root(&root) {
                        tracing::warn!(%error, "failed to store a root CA certificate");
                    }
                }
            }
            Err(error) => tracing::debug!(%error, "failed to refresh the root CA certificates"),
        }
        let kept = keep_certificate(&holder, Some(&*serial).filter(|_| !has_moved));
        let Some(kept) = stop.run_until_cancelled(kept).await else { return };
        match kept {
            Ok(now) if now != serial => {
                has_moved = false;
                changed(&now);
                serial = now;
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "failed to renew the certificate; retrying"),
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
