//! `ozone repair om compact`: asks one running Ozone Manager to compact a column family (`CompactOMDB`).

use anyhow::{Context, ensure};
use clap::Args;
use hdds_client::addresses::{om_nodes, om_services};
use om_proto::{CompactRequest, CompactResponse};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::OmAddress;
use ozone_config::Configuration;
use prost::Message;

use crate::Mode;

/// Options of `ozone repair om compact`.
#[derive(Args, Debug)]
pub struct CompactArgs {
    /// The column family
    #[arg(long, visible_aliases = ["column_family", "cf"], value_name = "columnFamilyName")]
    column_family: String,
    /// OM service ID; required if several are configured
    #[arg(long, visible_alias = "om-service-id", value_name = "omServiceId")]
    service_id: Option<String>,
    /// OM node ID; required if the service has several OMs
    #[arg(long, value_name = "nodeId")]
    node_id: Option<String>,
    #[command(flatten)]
    mode: Mode,
}

pub(crate) fn run(session: &Session, args: &CompactArgs) -> Result<(), Failure> {
    let (node, address) = member(&session.conf, args)?;
    let family = &args.column_family;
    let what = format!("om.db of om node: {node}, column-family: {family}.");
    if args.mode.dry_run {
        return session.print(&format!("[dry run] Would request the compaction of {what}"));
    }
    let client = session.client_of(&address)?;
    let request = CompactRequest { column_family: family.clone() }.encode_to_vec();
    let response = session
        .block_on(async { Ok(client.om().call_admin("compactDB", request.into()).await?) })?;
    let response = CompactResponse::decode(response).context("failed to decode the response")?;
    if !response.success {
        let reason = response.error_msg.unwrap_or_default();
        return Err(Failure::new(format!("Couldn't compact column {family}. {reason}")));
    }
    session.print(&format!("Compaction request issued for {what}"))?;
    session.print(&format!("Please check role logs of {node} for completion status."))
}

/// The name and the address of the Ozone Manager that the options select.
fn member(conf: &Configuration, args: &CompactArgs) -> anyhow::Result<(String, OmAddress)> {
    let services = om_services(conf)?;
    ensure!(
        args.service_id.is_some() || services.len() <= 1,
        "--service-id must be one of {}",
        services.join(", ")
    );
    let Some(service) = args.service_id.as_ref().or(services.first()) else {
        let node = args.node_id.as_deref().unwrap_or("om1");
        return Ok((node.to_owned(), OmAddress::Configured));
    };
    let nodes = om_nodes(conf, Some(service))?;
    let found = match (&args.node_id, &nodes[..]) {
        (None, [only]) => Some(only),
        (id, nodes) => nodes.iter().find(|member| member.node == *id),
    };
    let found = found.with_context(|| {
        let ids: Vec<&str> = nodes.iter().filter_map(|member| member.node.as_deref()).collect();
        format!("--node-id must be one of {}", ids.join(", "))
    })?;
    let address = OmAddress::Named(found.rpc.host.clone(), Some(found.rpc.port));
    Ok((found.node.clone().unwrap_or_default(), address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_goes_to_the_named_member_and_never_to_a_guessed_one() {
        let mut conf = Configuration::default();
        conf.set("ozone.om.service.ids", "s");
        conf.set("ozone.om.nodes.s", "a,b");
        conf.set("ozone.om.address.s.a", "127.0.0.1:1");
        conf.set("ozone.om.address.s.b", "127.0.0.1:2");
        let select = |node: Option<&str>| {
            let (node_id, mode) = (node.map(str::to_owned), Mode::default());
            let args =
                CompactArgs { column_family: String::new(), service_id: None, node_id, mode };
            member(&conf, &args).map(|(_, address)| address).map_err(|error| error.to_string())
        };
        assert_eq!(select(Some("b")), Ok(OmAddress::Named("127.0.0.1".to_owned(), Some(2))));
        for node in [None, Some("c")] {
            assert_eq!(select(node), Err("--node-id must be one of a, b".to_owned()));
        }
    }
}
