//! Gets the certificate and the secret keys of a datanode from SCM, and renews them.

use std::sync::Arc;
use std::time::Duration;

use hdds_client::security::{Holder, Member, follow_authority, keep_certificate};
use ozone_daemon::tasks;

use super::Security;
use crate::heartbeat::reports;
use crate::node::Node;

/// Pause before a failed certificate request to SCM is retried.
const PAUSE: Duration = Duration::from_secs(2);

impl Security {
    /// Gets and renews certificate and keys until the datanode stops.
    pub fn run(self: &Arc<Self>, node: &Arc<Node>) {
        tasks::spawn_tracked(&node.tasks, self.secrets.clone().run(node.stop.clone()));
        let (this, stop) = (self.clone(), node.stop.clone());
        node.tasks.spawn(async move { stop.run_until_cancelled(this.clock.run(&this.scm)).await });
        let (this, node) = (self.clone(), node.clone());
        let stop = node.stop.clone();
        node.clone().tasks.spawn(async move {
            let holder = Holder {
                member: Member::Datanode(Box::new(reports::details(&node, None))),
                user: this.user.clone(),
                store: this.store.clone(),
                scm: this.scm.clone(),
                settings: this.settings.clone(),
                credentials: this.credentials.clone(),
            };
            let note = |serial: &str| {
                let mut identity = node.identity.lock();
                if identity.certificate.as_deref() != Some(serial) {
                    identity.certificate = Some(serial.to_owned());
                    if let Err(error) = identity.write(&node.id_path()) {
                        tracing::warn!(%error, "failed to save the certificate serial id");
                    }
                }
            };
            let serial = loop {
                let known = node.identity.lock().certificate.clone();
                let kept = stop.run_until_cancelled(keep_certificate(&holder, known.as_deref()));
                let Some(kept) = kept.await else { return };
                match kept {
                    Ok(serial) => break serial,
                    Err(error) => tracing::warn!(%error, "this datanode has no certificate yet"),
                }
                if stop.run_until_cancelled(tokio::time::sleep(PAUSE)).await.is_none() {
                    return;
                }
            };
            note(&serial);
            follow_authority(holder, serial, note, &this.scm_changed, stop).await;
        });
    }
}
