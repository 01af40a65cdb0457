//! The OM services that share this SCM. Datanodes remember them, because a container does not record its owner: after the loss
//! of `scm.db`, the containers of a service that is not running look like those of deleted keys.

use std::collections::BTreeSet;

use hdds_types::archive::service_of;
use hdds_types::container::{OM_SERVICES_REMEMBERED_MAX, UNKNOWN_OWNER};

use crate::Core;

impl Core {
    /// Adds the services that a datanode has named at its registration.
    pub fn remember_om_services(&mut self, services: Vec<String>) {
        for service in services {
            if self.remembered_services.len() < OM_SERVICES_REMEMBERED_MAX {
                self.remembered_services.insert(service);
            }
        }
    }

    fn container_owners(&self) -> impl Iterator<Item = &str> {
        let owners = self.ledger.owners().map(|owner| service_of(owner).unwrap_or(owner));
        let remembered = self.remembered_services.iter().map(String::as_str);
        owners.filter(|owner| *owner != UNKNOWN_OWNER).chain(remembered)
    }

    /// The services that a heartbeat response names.
    pub fn om_services(&self) -> Vec<String> {
        let distinct: BTreeSet<&str> = self.container_owners().collect();
        distinct.into_iter().take(OM_SERVICES_REMEMBERED_MAX).map(str::to_owned).collect()
    }

    /// Whether nothing shows that another service has used this SCM.
    pub(super) fn is_only_service(&self, service: &str) -> bool {
        self.container_owners().chain(self.announcements.services()).all(|it| it == service)
    }
}
