//! Where S3 access is more open than the cluster's guards or policies say.

use std::collections::BTreeMap;

use om_proto::gateways::Kind;
use om_proto::guards::Advertisement;
use ozone_http::diagnosis;
use prost::Message;

use super::{Problem, Severity, member_subject, problem};
use crate::{Member, Role};

/// The first feature level at which gateways follow the cluster's guards. Earlier gateways use only their own setting.
const LEVEL_OF_GUARDS: u32 = 6;

/// Names the members of an earlier release that have taken over a directory although it has restrictions that they do not know.
pub(super) fn of_older_members(ozone_managers: &[Member]) -> Vec<Problem> {
    let mut found =
        ozone_managers.iter().flat_map(|om| om.findings.of(diagnosis::Kind::RestrictionAboveLevel));
    let Some(restriction) = found.next() else { return Vec::new() };
    let is_older = |om: &&Member| {
        let release = om.findings.diagnosis.release.as_ref();
        om.role != Role::Down && release.is_none_or(|it| it.feature_level < LEVEL_OF_GUARDS)
    };
    let of_member = |om: &Member| {
        problem(
            Severity::Critical,
            &member_subject("Ozone Manager", om),
            &format!("its release does not enforce a stored restriction: {}", restriction.error),
            "whenever it leads, it allows requests that should be denied",
            "stop or upgrade it",
        )
    };
    ozone_managers.iter().filter(is_older).map(of_member).collect()
}

pub(crate) fn of_guards(ozone_managers: &[Member]) -> Vec<Problem> {
    let leader = ozone_managers.iter().find(|om| om.role == Role::Leader);
    let Some((leader, found)) = leader.and_then(|om| Some((om, om.guards.as_ref()?))) else {
        return Vec::new();
    };
    let stored = found.guards.clone().unwrap_or_default();
    let running = leader.gateways.iter().filter(|it| it.kind() == Kind::S3 && it.is_running());
    let mut problems = Vec::new();
    for (address, gateway) in running.map(|it| (&it.address, it)).collect::<BTreeMap<_, _>>() {
        let subject = format!("S3 gateway {address}");
        let warning = |message: &str, action, advice| {
            problem(Severity::Warning, &subject, message, action, advice)
        };
        let own = Advertisement::decode(&*gateway.advertisement).unwrap_or_default();
        let is_open = !own.is_secure && !stored.mode(own.access_control).access_control;
        if gateway.release.as_ref().is_none_or(|it| it.feature_level < LEVEL_OF_GUARDS) {
            problems.extend(stored.single_account().then(|| {
                let message = "its release does not know the single account";
                warning(message, "it treats each user as an account", "upgrade it")
            }));
        } else if is_open && stored.access_control() {
            problems.push(warning(
                "ozonide.s3.access.control=false overrides the cluster's access control",
                "any client can act as any user there",
                "remove the setting and restart it, or `ozone admin guard disable access-control`",
            ));
        } else if is_open && !found.deny.is_empty() {
            problems.push(warning(
                &format!(
                    "a Deny in the policy of {} has no effect without access control",
                    found.deny
                ),
                "any client can act as any user there",
                "`ozone admin guard enable access-control`, or remove the Deny",
            ));
        }
    }
    problems
}
