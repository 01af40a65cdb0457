//! Connects an Ozone Manager to the cluster time.

use bytes::{Buf, Bytes};
use chrono::{Local, TimeZone};
use cluster_clock::Peer;
use hadoop_rpc::server::RpcError;
use hdds_client::addresses::{self, ScmPort};
use ozone_config::Configuration;
use ozone_http::PageClient;

use crate::ha::Member;
use crate::settings::Settings;

/// The file beside `om.db` that has the last cluster time.
pub(crate) const FILE: &str = "om-clock";

/// The other OMs, and the SCMs, which also report the clocks of datanodes.
pub(crate) fn peers(
    conf: &Configuration,
    settings: &Settings,
    pages: &PageClient,
) -> anyhow::Result<Vec<Peer>> {
    Ok([other_oms(&settings.members, &settings.node, pages), scms(conf, pages)?].concat())
}

pub(crate) fn other_oms(members: &[Member], own: &str, pages: &PageClient) -> Vec<Peer> {
    let others = members.iter().filter(|member| member.node != own);
    others.map(|om| Peer::Direct(om.pages(pages).to_string())).collect()
}

pub(crate) fn scms(conf: &Configuration, pages: &PageClient) -> anyhow::Result<Vec<Peer>> {
    let mut peers = Vec::new();
    for scm in addresses::scm_nodes(conf)? {
        let (host, ids) = (scm.require(ScmPort::Client)?.host, Some((&*scm.service, &*scm.node)));
        let address = addresses::SCM_HTTP.address(conf, &host, ids, pages.is_secure())?;
        peers.push(Peer::Relay(address.to_string()));
    }
    Ok(peers)
}

/// Tells a client the time zone in which trash checkpoints are named. The request is a time in milliseconds since 1970, in 64 bits.
/// The response is the seconds east of UTC at that time, in 32 bits. Both are big-endian.
pub(crate) fn utc_offset(mut request: Bytes) -> Result<Bytes, RpcError> {
    let time = request.try_get_i64().ok().and_then(|ms| Local.timestamp_millis_opt(ms).single());
    let time = time.ok_or_else(|| RpcError::io("the time is missing or out of range"))?;
    Ok(Bytes::copy_from_slice(&time.offset().local_minus_utc().to_be_bytes()))
}
