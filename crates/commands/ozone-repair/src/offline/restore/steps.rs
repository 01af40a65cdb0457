//! What the operator does after a restore, and how each step shows its success.

use hdds_client::security::SecuritySettings;
use ozone_config::Configuration;
use ozone_daemon::recovery::Repair;

use super::service::Service;

/// The timeout to advise for `safemode wait`. Datanodes need one heartbeat each to register, report and create pipelines, which exceeds the default.
const SAFE_MODE_WAIT_SECONDS: u32 = 300;
const FORGOTTEN_PROTECTIONS: &str = "Warning: SCM has forgotten the protections of the backups that its state lacks. \
    The release takes them from the Ozone Managers or the archive.";

/// What has become of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The member is unchanged.
    Kept,
    /// The member is empty, and gets the leader's state when it starts.
    Joins,
    /// The member is the only one of its service, with its own state.
    Recovered,
    /// The member is the only one of its service, with a state from another source.
    Restored,
    /// The member serves a state read-only.
    Inspects,
}

/// An action, and its sign of success.
type Step = (String, String);

fn step(action: &str, sign: &str) -> Step {
    (action.to_owned(), sign.to_owned())
}

pub fn print(
    conf: &Configuration,
    done: &[(&Service, Outcome)],
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let mut steps: Vec<_> =
        done.iter().map(|(service, outcome)| start(service, *outcome)).collect();
    let begun: Vec<_> = done
        .iter()
        .filter(|(_, it)| matches!(it, Outcome::Recovered | Outcome::Restored))
        .collect();
    let of = |daemon| {
        begun.iter().find(|(it, _)| it.member.daemon == daemon).map(|(_, outcome)| *outcome)
    };
    if of("scm") == Some(Outcome::Restored) && SecuritySettings::read(conf)?.is_some() {
        steps.push(step(
            "Restart the datanodes, gateways and Ozone Managers that were running, since SCM has new keys. Then run `ozone admin datanode list`",
            "it lists the datanodes",
        ));
    }
    if of("scm").is_some() {
        steps.push(step(
            &format!(
                "Start all datanodes that are down, also those of replaced machines. Then run `ozone admin safemode wait --timeout {SAFE_MODE_WAIT_SECONDS}`"
            ),
            "SCM is out of safe mode. Otherwise `ozone admin status` says what it waits for",
        ));
    }
    let peers: Vec<_> =
        begun.iter().flat_map(|(it, _)| &it.member.peers).map(|it| &*it.node).collect();
    if !peers.is_empty() {
        let flag = if let [(only, _)] = begun[..] {
            format!(" --{}", only.member.daemon)
        } else {
            String::new()
        };
        steps.push(step(
            &format!(
                "On the machines of {}, run `ozone repair restore{flag}`, and follow its steps",
                peers.join(", ")
            ),
            "`ozone admin status` shows no member as DOWN",
        ));
    }
    if of("scm").is_some() && done.len() == 1 {
        steps.push(step(
            "Run `ozone admin status`. If the Ozone Managers are lost too, run `ozone repair restore --om` on the machine of one",
            "an Ozone Manager is LEADER",
        ));
    }
    if !begun.is_empty() {
        steps.push(step("Run `ozone admin fsck`", "it reports HEALTHY, or DEGRADED for the unreferenced blocks of later writes. For MISSING keys, start absent datanodes, try another state, or delete them"));
        steps.push(step(
            "Run `ozone admin recovery release`. Until then, nothing is deleted",
            "`ozone admin status` reports OK",
        ));
    }
    repair.note(if repair.is_dry_run() {
        "\n[dry run] Nothing was changed. The next steps would be:"
    } else {
        "\nNext steps:"
    });
    for (number, (action, sign)) in (1..).zip(steps) {
        repair.note(&format!("  {number}. {action}.\n     Success: {sign}."));
    }
    if of("scm") == Some(Outcome::Restored) {
        repair.note(FORGOTTEN_PROTECTIONS);
    }
    if of("om").is_some() {
        repair.note("If a block volume was in use and now fails with CORRUPT_DISK, run `ozone disk repair` on it.");
    }
    Ok(())
}

fn start(Service { daemon, member, .. }: &Service, outcome: Outcome) -> Step {
    let (name, plain) = (member.daemon, format!("ozone {}", member.daemon));
    let (command, role) = if outcome == Outcome::Joins {
        (daemon.bootstrap, "FOLLOWER")
    } else {
        (&*plain, "LEADER")
    };
    let sign = match outcome {
        Outcome::Inspects => {
            format!("`ozone fs -ls ofs://{}/` lists the volumes", member.own.address)
        }
        _ => format!("`ozone admin status` shows it as {role}"),
    };
    (format!("Start {} here: `systemctl start ozone-{name}`, or `{command}`", daemon.title), sign)
}
