//! `ozone getconf`: values of the configuration, for scripts.

use std::net::Ipv4Addr;

use clap::{Args, Subcommand};
use hdds_client::addresses;
use ozone_cli::GlobalArgs;
use ozone_cli::failure::Failure;
use ozone_cli::output;

/// `ozone getconf`.
#[derive(Args, Debug)]
pub struct GetconfArgs {
    /// What to print.
    #[command(subcommand)]
    pub command: GetconfCommand,
}

/// What `ozone getconf` prints.
#[derive(Subcommand, Debug)]
pub enum GetconfCommand {
    /// Print the value of a configuration key, or its default
    #[command(name = "confKey", aliases = ["confkey", "key"])]
    ConfKey {
        /// The key
        #[arg(value_name = "confKey")]
        key: String,
    },
    /// Print the hosts of the Ozone Managers
    #[command(name = "ozonemanagers")]
    OzoneManagers,
    /// Print the hosts of the Storage Container Managers
    #[command(name = "storagecontainermanagers")]
    StorageContainerManagers,
}

/// Runs `ozone getconf …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(global: &GlobalArgs, args: &GetconfArgs) -> Result<(), Failure> {
    let conf = global.configuration()?;
    let failed = |error: addresses::AddressError| Failure::new(error.to_string());
    match &args.command {
        GetconfCommand::ConfKey { key } => match conf.get_or_default(key)? {
            Some(value) => output::line(&value)?,
            None => return Err(Failure::new(format!("Configuration {key} is missing."))),
        },
        GetconfCommand::OzoneManagers => {
            let services = addresses::om_services(&conf).map_err(failed)?;
            let services = if services.is_empty() {
                vec![None]
            } else {
                services.iter().map(|service| Some(service.as_str())).collect()
            };
            for service in services {
                for node in addresses::om_nodes(&conf, service).map_err(failed)? {
                    output::line(&host_name(&node.rpc.host))?;
                }
            }
        }
        GetconfCommand::StorageContainerManagers => {
            for node in addresses::scm_nodes(&conf).map_err(failed)? {
                let address = node.require(addresses::ScmPort::Client).map_err(failed)?;
                output::line(&host_name(&address.host))?;
            }
        }
    }
    Ok(())
}

/// The name of an address, as Java's `getHostName` finds it; what is no address stays as it is.
fn host_name(host: &str) -> String {
    let found = host.parse().ok().and_then(|ip: Ipv4Addr| dns_lookup::lookup_addr(&ip.into()).ok());
    found.unwrap_or_else(|| host.to_owned())
}
