//! Checks that a call on port 9861 comes from the process that owns its datanode id.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use hadoop_rpc::server::{CallContext, RpcError};
use hdds_proto::claims::{Outcome, Stage, Verdict};
use hdds_proto::hdds::DatanodeDetailsProto;
use ozone_daemon::limits;
use scm_core::convert;
use scm_core::node::{Admission, Caller, Machine, Probe};
use tokio::net::TcpStream;

use super::datanode::no_datanode;
use crate::shared::Shared;

/// The timeout of a probe, and so the wait of a datanode whose old address has vanished. It allows for
/// one lost SYN, which Linux repeats after a second.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_300);

/// Identifies the sender of a call.
pub(super) fn caller(
    context: &CallContext,
    details: &DatanodeDetailsProto,
    stage: Stage,
) -> Result<Caller, RpcError> {
    Ok(Caller {
        id: convert::datanode_id(details).ok_or_else(no_datanode)?,
        process: context.client_id,
        call: (context.call_id, context.retry_count),
        machine: Machine::new(details, &context.remote.ip().to_canonical().to_string()),
        stage,
    })
}

/// Answers a claim.
pub(super) async fn verdict(shared: &Shared, caller: &Caller) -> Verdict {
    let (outcome, owner) = match decide(shared, caller).await {
        Ok(_) => (Outcome::Granted, String::new()),
        Err((outcome, owner)) => (outcome, owner.to_string()),
    };
    shared.read(|core| Verdict {
        outcome: outcome.into(),
        owner,
        is_leader: core.leader_term.is_some(),
        commits: core.log_commits(caller.id).to_vec(),
    })
}

/// Returns the caller's machine, with the address at which others reach it.
///
/// # Errors
/// Another process owns the id. A Java datanode logs an `IOException` and retries, whereas it would take the error code of a
/// registration for a wrong layout version.
pub(super) async fn require_owner(shared: &Shared, caller: Caller) -> Result<Machine, RpcError> {
    let decision = decide(shared, &caller).await;
    let Caller { id, machine, .. } = caller;
    match decision {
        Ok(ip) => Ok(Machine { ip, ..machine }),
        Err((_, owner)) => Err(RpcError::io(format!(
            "rejected {machine}: the datanode id {id} is in use by {owner}"
        ))),
    }
}

async fn decide(shared: &Shared, caller: &Caller) -> Result<String, (Outcome, Machine)> {
    let mut probe = None;
    loop {
        match shared.with(|core, now| core.admit_caller(caller, probe.as_ref(), now)) {
            Admission::Granted(ip) => return Ok(ip),
            Admission::Rejected(outcome, owner) => return Err((outcome, owner)),
            // The owner has changed during the probe. The caller tries again.
            Admission::NeedsProbe(owner) if probe.is_some() => return Err((Outcome::InUse, owner)),
            Admission::NeedsProbe(machine) => {
                let is_open =
                    !has_left_loopback(&caller.machine, &machine) && is_open(&machine).await;
                probe = Some(Probe { is_open, machine });
            }
        }
    }
}

/// Whether the owner was on this machine's loopback address, and the caller has the same port at another address of this machine. A probe
/// would then reach the caller itself, which listens on all addresses.
fn has_left_loopback(caller: &Machine, owner: &Machine) -> bool {
    let (Ok(new), Ok(old)) = (caller.ip.parse::<IpAddr>(), owner.ip.parse::<IpAddr>()) else {
        return false;
    };
    let is_local = || UdpSocket::bind((new, 0)).is_ok();
    old.is_loopback() && !new.is_loopback() && caller.port == owner.port && is_local()
}

/// Whether the machine's port accepts connections. That includes a process that is frozen or still opens its volumes, since it will continue to run.
async fn is_open(machine: &Machine) -> bool {
    let connect = TcpStream::connect((machine.ip.as_str(), machine.port));
    match tokio::time::timeout(PROBE_TIMEOUT, connect).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => limits::is_shortage(&error),
        Err(_) => false,
    }
}
