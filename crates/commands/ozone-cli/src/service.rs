//! The options that select Ozone Managers.

use clap::Args;
use hdds_client::addresses::{AddressError, HostPort, om_nodes};
use ozone_client::OmAddress;

use crate::{Failure, Session};

/// The Ozone Managers of a service.
#[derive(Args, Debug)]
pub struct Service {
    /// Service id of the Ozone Managers (default: the only one)
    #[arg(long = "service-id", visible_alias = "om-service-id", value_name = "serviceID")]
    pub id: Option<String>,
}

impl Service {
    /// Returns the address of the selected OM service (`OMAdmin.createOmClient`).
    ///
    /// # Errors
    /// The configuration does not name the service.
    pub fn address(&self, session: &Session) -> Result<OmAddress, Failure> {
        let known = session.conf.list("ozone.om.service.ids")?;
        let Some(id) = self.id.as_ref().filter(|id| !id.is_empty()) else {
            if known.len() > 1 && session.conf.get("ozone.om.internal.service.id")?.is_none() {
                // Java's message lacks the blank in "ID configured".
                return Err(Failure::new(
                    "There is no Ozone Manager service ID specified, but there are either zero, or more than one \
                     service IDconfigured.",
                ));
            }
            return Ok(OmAddress::Configured);
        };
        if known.contains(id) {
            if let Err(error @ AddressError::Missing { .. }) = om_nodes(&session.conf, Some(id)) {
                return Err(Failure::new(format!(
                    "Could not find any configured addresses for OM. {error}"
                )));
            }
            return Ok(OmAddress::Named(id.clone(), None));
        }
        Err(Failure::new(format!(
            "This command works only on OzoneManager HA cluster. Service ID specified does not \
             match with ozone.om.service.ids defined in the configuration. Configured \
             ozone.om.service.ids are [{}]",
            known.join(", ")
        )))
    }
}

/// The Ozone Managers of a service, or the one on a host.
#[derive(Args, Debug)]
pub struct ServiceOrHost {
    #[command(flatten)]
    service: Service,
    /// Host of the Ozone Manager, with its port where that is not 9862
    #[arg(long = "service-host", conflicts_with = "id", value_name = "host")]
    host: Option<String>,
}

impl ServiceOrHost {
    /// Returns the address of the selected OM service or host.
    ///
    /// # Errors
    /// The configuration does not name the service, or the host is not a valid `host:port`.
    pub fn address(&self, session: &Session) -> Result<OmAddress, Failure> {
        let Some(host) = &self.host else { return self.service.address(session) };
        let (name, port) = HostPort::split(host)
            .ok_or_else(|| Failure::usage(format!("'{host}' is not host:port")))?;
        Ok(OmAddress::Named(name, port))
    }
}

impl std::fmt::Display for ServiceOrHost {
    /// Formats the option as it was given on the command line.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (&self.service.id, &self.host) {
            (Some(id), _) => write!(f, "--om-service-id {id}"),
            (None, Some(host)) => write!(f, " --service-host {host}"),
            (None, None) => Ok(()),
        }
    }
}
