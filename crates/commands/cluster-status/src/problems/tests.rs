use std::time::Duration;

use hdds_client::addresses::HostPort;
use ozone_http::diagnosis::Finding;

use super::*;

fn service(roles: &[Role]) -> Vec<Member> {
    let member = |(role, n): (&Role, u16)| Member {
        id: format!("m{n}"),
        rpc: HostPort { host: "host".to_owned(), port: n },
        http: String::new(),
        role: *role,
        error: None,
        readiness: None,
        cluster_id: None,
        findings: Findings::default(),
        peer_names: vec![format!("m{n}")],
        guards: None,
        gateways: Vec::new(),
    };
    roles.iter().zip(1..).map(member).collect()
}

fn healthy() -> Storage {
    let node =
        Datanode { health: "HEALTHY", operational_state: "IN_SERVICE", ..Datanode::default() };
    Storage {
        datanodes: vec![node; 3],
        open_pipelines: [(3, 1)].into(),
        containers: [("CLOSED".to_owned(), 9), ("OVER_REPLICATED".to_owned(), 1)].into(),
        replication_manager_running: true,
        ..Storage::default()
    }
}

fn found(oms: &[Role], storage: Storage) -> Vec<(Severity, String)> {
    let members = Members { ozone_managers: service(oms), scms: service(&[Role::Leader]) };
    of(&members, Some(&Ok(storage))).into_iter().map(|it| (it.severity, it.message)).collect()
}

#[test]
fn a_healthy_cluster_has_no_problem() {
    assert_eq!(found(&[Role::Follower, Role::Leader], healthy()), []);
}

#[test]
fn a_member_that_is_down_is_critical_only_without_a_leader() {
    assert_eq!(
        found(&[Role::Leader, Role::Follower, Role::Down], healthy())[0].0,
        Severity::Warning
    );
    let worst = &found(&[Role::Follower, Role::Down, Role::Down], healthy())[0];
    assert_eq!(*worst, (Severity::Critical, "no leader; 1 of 3 members are running".to_owned()));
}

#[test]
fn an_upgrade_that_is_not_finalized_is_one_warning_with_its_command() {
    let mut members = service(&[Role::Leader, Role::Follower]);
    for member in &mut members {
        let ready = ozone_http::health::Readiness::from(Ok(String::new()));
        member.readiness = Some(ready.with(Some(Condition::NotFinalized)));
    }
    let [problem] = &of_service("om", "Ozone Manager", &members, &Daemons::default())[..] else {
        panic!()
    };
    assert_eq!(problem.advice, "`ozone admin om finalizeupgrade`");
}

#[test]
fn a_dead_datanode_is_a_problem_unless_it_was_decommissioned() {
    let mut storage = healthy();
    storage.datanodes[0].health = "DEAD";
    assert_eq!(found(&[Role::Leader], storage.clone()), [(Severity::Warning, "DEAD".to_owned())]);
    storage.datanodes[0].operational_state = "DECOMMISSIONED";
    assert_eq!(found(&[Role::Leader], storage), []);
}

#[test]
fn without_probes_a_cluster_whose_datanodes_all_miss_heartbeats_is_critical() {
    let mut storage = healthy();
    storage.datanodes.iter_mut().for_each(|node| node.is_silent = true);
    assert_eq!(found(&[Role::Leader], storage)[0].0, Severity::Critical);
}

#[test]
fn five_thousand_datanodes_that_cannot_reach_their_neighbors_are_each_named() {
    let (members, mut storage) = cluster();
    storage.datanodes.resize(5_000, storage.datanodes[0].clone());
    for (node, number) in storage.datanodes.iter_mut().zip(0..) {
        node.id = number.to_string();
        add(&mut node.findings, Kind::Unreachable, &((number + 1) % 5_000).to_string(), 1);
    }
    assert_eq!(lines(&members, &storage).len(), 5_000);
}

#[test]
fn missing_containers_come_before_a_failed_volume() {
    let mut storage = healthy();
    storage.datanodes[1].failed_volumes.push("/data/2".to_owned());
    storage.containers.insert("MISSING".to_owned(), 2);
    let messages: Vec<String> =
        found(&[Role::Leader], storage).into_iter().map(|it| it.1).collect();
    assert_eq!(messages, ["2 MISSING", "volume /data/2 has failed"]);
}

fn add(findings: &mut Findings, kind: Kind, object: &str, seconds: u64) {
    findings
        .diagnosis
        .findings
        .push(Finding::new(kind, object).lasting(Duration::from_secs(seconds)));
}

fn cluster() -> (Members, Storage) {
    let ozone_managers = service(&[Role::Leader, Role::Follower, Role::Follower]);
    let mut storage = healthy();
    for (node, id) in storage.datanodes.iter_mut().zip(["a", "b", "c"]) {
        (node.id, node.host) = (id.to_owned(), "host".to_owned());
    }
    (Members { ozone_managers, scms: service(&[Role::Leader]) }, storage)
}

fn lines(members: &Members, storage: &Storage) -> Vec<String> {
    let line = |it: Problem| format!("{}: {} {:?}", it.subject, it.message, it.for_seconds);
    of(members, Some(&Ok(storage.clone()))).into_iter().map(line).collect()
}

#[test]
fn the_leader_reports_a_follower_that_is_cut_off_and_dates_one_that_is_down() {
    let (mut members, storage) = cluster();
    add(&mut members.ozone_managers[0].findings, Kind::Unreachable, "m2", 40);
    assert_eq!(
        lines(&members, &storage),
        ["Ozone Manager m2 (host:2): not reachable from Ozone Manager m1 (host:1) Some(40)"]
    );
    members.ozone_managers[1].role = Role::Down;
    assert_eq!(lines(&members, &storage), ["Ozone Manager m2 (host:2): down:  Some(40)"]);
}

#[test]
fn it_is_critical_if_the_leading_om_cannot_reach_the_leading_scm() {
    for (om, expected) in [(0, Severity::Critical), (1, Severity::Warning)] {
        let (mut members, storage) = cluster();
        members.scms[0].peer_names = vec!["scm".to_owned()];
        add(&mut members.ozone_managers[om].findings, Kind::Unreachable, "scm", 20);
        assert_eq!(of(&members, Some(&Ok(storage)))[0].severity, expected);
    }
}

#[test]
fn a_datanode_that_only_scm_hears_leaves_new_blocks_with_two_replicas() {
    let (members, mut storage) = cluster();
    storage.replicated_pipelines = vec![["a", "b", "c"].map(str::to_owned).into()];
    assert!(lines(&members, &storage).is_empty());
    add(&mut storage.datanodes[0].findings, Kind::Unreachable, "b", 9);
    assert!(lines(&members, &storage)[1].starts_with("writes: degraded: 1 of 1 pipelines"));
}

#[test]
fn an_unregistered_datanode_is_named_after_safe_mode_unless_it_was_replaced() {
    let (members, mut storage) = cluster();
    storage.unregistered_datanodes.insert("d".to_owned(), "host".to_owned());
    assert!(lines(&members, &storage).is_empty());
    storage.pipelines_of_absent.insert("d".to_owned(), vec!["p".to_owned()]);
    let [problem] = &of(&members, Some(&Ok(storage)))[..] else { panic!() };
    assert_eq!(problem.subject, "datanode host (d)");
    assert!(problem.advice.ends_with("`ozone admin pipeline close p`"));
}

#[test]
fn a_datanode_in_maintenance_need_not_be_reachable() {
    let (members, mut storage) = cluster();
    add(&mut storage.datanodes[0].findings, Kind::Unreachable, "b", 9);
    assert_eq!(
        lines(&members, &storage),
        ["datanode host (b): not reachable from datanode host (a) Some(9)"]
    );
    storage.datanodes[1].operational_state = "IN_MAINTENANCE";
    assert!(lines(&members, &storage).is_empty());
}

#[test]
fn a_wrong_clock_is_one_that_differs_from_most_and_not_from_that_of_the_operator() {
    let (members, mut storage) = cluster();
    for (node, ahead) in storage.datanodes.iter_mut().zip([3600, 3570, 3600]) {
        node.findings.clock_ahead_seconds = Some(ahead);
    }
    storage.datanodes[1].findings.diagnosis.seconds_since_clock_jump = Some(7);
    assert_eq!(
        lines(&members, &storage),
        ["datanode host (b): clock skew: 30 s behind the other daemons Some(7)"]
    );
}

#[test]
fn a_disk_error_is_reported_once_for_nested_directories() {
    let (members, mut storage) = cluster();
    for directory in ["/data/1", "/data/1/raft-log", "/data/10"] {
        add(&mut storage.datanodes[2].findings, Kind::DiskError, directory, 3);
    }
    let expected = ["/data/1", "/data/10"]
        .map(|it| format!("datanode host (c): failed to write to {it}:  Some(3)"));
    assert_eq!(lines(&members, &storage), expected);
}

#[test]
fn a_disk_error_of_a_member_is_critical_while_it_leads() {
    for (member, severity) in [(0, Severity::Critical), (1, Severity::Warning)] {
        let mut ozone_managers = service(&[Role::Leader, Role::Follower, Role::Follower]);
        add(&mut ozone_managers[member].findings, Kind::DiskError, "/meta", 3);
        let members = Members { ozone_managers, scms: service(&[Role::Leader]) };
        assert_eq!(of(&members, Some(&Ok(healthy())))[0].severity, severity);
    }
}

#[test]
fn a_degraded_pipeline_is_a_warning() {
    let (members, mut storage) = cluster();
    storage.open_pipelines = [(2, 1)].into();
    let problems = of(&members, Some(&Ok(storage)));
    assert_eq!(problems.iter().map(|it| it.severity).collect::<Vec<_>>(), [Severity::Warning]);
}

#[test]
fn the_problems_of_the_block_layer_are_dated_by_scm_and_the_datanodes() {
    let (mut members, mut storage) = cluster();
    storage.open_pipelines.clear();
    storage.replication_manager_running = false;
    storage.containers.insert("MISSING".to_owned(), 1);
    let (scm, node) = (&mut members.scms[0].findings, &mut storage.datanodes[0]);
    (node.failed_volumes, node.full_volumes) = (vec!["/1".to_owned()], vec!["/2".to_owned()]);
    add(scm, Kind::NoPipeline, "3", 1);
    add(scm, Kind::Containers, "MISSING", 2);
    add(scm, Kind::ReplicationStopped, "", 3);
    add(&mut node.findings, Kind::VolumeFailed, "/1", 4);
    add(&mut node.findings, Kind::VolumeFull, "/2", 5);
    add(&mut node.findings, Kind::DiskFull, "/2", 6);
    let seconds: Vec<_> =
        of(&members, Some(&Ok(storage))).iter().map(|it| it.for_seconds).collect();
    assert_eq!(seconds, [1, 2, 3, 4, 5].map(Some));
}

#[test]
fn safe_mode_is_recognized_whatever_the_reason_says_and_names_the_missing_datanodes() {
    let (mut members, mut storage) = cluster();
    let unready = ozone_http::health::Readiness::from(Err("any text".to_owned()));
    members.scms[0].readiness = Some(unready.with(Some(Condition::SafeMode)));
    add(&mut members.scms[0].findings, Kind::SafeMode, "", 60);
    storage.safe_mode = Some(vec!["a rule".to_owned()]);
    storage.unregistered_datanodes.insert("d".to_owned(), "host".to_owned());
    assert_eq!(
        lines(&members, &storage),
        [
            "SCM: in safe mode, until: a rule Some(60)",
            "datanode host (d): has not registered since SCM started Some(60)"
        ]
    );
}

#[test]
fn suspended_members_are_reported_with_their_reason_and_not_as_a_missing_leader() {
    for condition in [Condition::Diverged, Condition::Rival] {
        let mut members = service(&[Role::Follower, Role::Follower]);
        for member in &mut members {
            let unready = ozone_http::health::Readiness::from(Err("suspended".to_owned()));
            member.readiness = Some(unready.with(Some(condition)));
        }
        let problems = of_service("om", "Ozone Manager", &members, &Daemons::default());
        let found: Vec<_> = problems.iter().map(|it| (it.severity, it.message.as_str())).collect();
        assert_eq!(found, [(Severity::Critical, "suspended"); 2]);
    }
}

#[test]
fn a_member_of_another_cluster_is_named_and_its_storage_is_not_reported() {
    let (mut members, storage) = cluster();
    members.scms = service(&[Role::Leader, Role::Follower, Role::Leader]);
    for (scm, id) in members.scms.iter_mut().zip(["CID-new", "CID-old", "CID-old"]) {
        scm.cluster_id = Some(id.to_owned());
    }
    let expected = "SCM m1 (host:1): belongs to the cluster CID-new, not to CID-old None";
    assert_eq!(lines(&members, &storage), [expected]);
    assert_eq!(leading_scm(&members.scms).unwrap().id, "m3");
}

#[test]
fn writes_that_fail_for_lack_of_space_are_critical_although_a_pipeline_is_open() {
    let (mut members, storage) = cluster();
    add(&mut members.scms[0].findings, Kind::NoSpace, "3", 1);
    let [problem] = &of(&members, Some(&Ok(storage)))[..] else { panic!() };
    assert_eq!((problem.severity, &*problem.subject), (Severity::Critical, "writes"));
}

#[test]
fn a_volume_that_is_empty_or_lacks_inodes_is_reported_once_with_that_cause() {
    let (members, mut storage) = cluster();
    let node = &mut storage.datanodes[0];
    node.failed_volumes = vec!["/1".to_owned(), "/1/raft-log".to_owned()];
    node.full_volumes = vec!["/2".to_owned()];
    add(&mut node.findings, Kind::VolumeEmpty, "/1", 1);
    add(&mut node.findings, Kind::NoInodes, "/2", 2);
    assert_eq!(
        lines(&members, &storage),
        [
            "datanode host (a): the file system of /2 is nearly out of inodes Some(2)",
            "datanode host (a): volume /1 is empty; its disk may not be mounted Some(1)"
        ]
    );
}

#[test]
fn an_overdue_snapshot_schedule_is_a_warning_that_names_its_bucket() {
    let (mut members, storage) = cluster();
    add(&mut members.ozone_managers[0].findings, Kind::ScheduleOverdue, "/vol/buck", 7);
    let [problem] = &of(&members, Some(&Ok(storage)))[..] else { panic!() };
    assert_eq!((problem.severity, problem.for_seconds), (Severity::Warning, Some(7)));
    assert!(problem.message.starts_with("the snapshot schedule of /vol/buck is overdue"));
}

#[test]
fn a_stalled_disk_is_critical_only_if_its_pipeline_needs_it() {
    for (size, open, is_critical) in [(3, "p", false), (2, "p", true), (2, "other", false)] {
        let (members, mut storage) = cluster();
        storage.open_pipelines = [(size, 1)].into();
        storage.open_pipeline_ids = [open.to_owned()].into();
        let stall = Finding::new(Kind::PipelineStalled, "p").because(size.to_string());
        storage.datanodes[0].findings.diagnosis.findings.push(stall);
        let problems = of(&members, Some(&Ok(storage)));
        assert!(problems.iter().any(|it| it.message == "a disk completes no writes"));
        assert_eq!(problems.iter().any(|it| it.severity == Severity::Critical), is_critical);
    }
}

/// Advertisements as the HDFS gateway encodes them; its tests have the same bytes.
const SEPARATE: &[u8] = b"\n\x05\n\x01h\x10\x01\x12\0\x1a\0\"\0";
const IN_OM: &[u8] = b"\n\x06\n\0\x10\0\x40\x01\x12\0\x1a\0\"\0";
const IN_DATANODE_A: &[u8] = b"\n\x08\n\x01h\x10\x01\"\x01a\x12\0\x1a\0\"\0";

/// The problems if a leader and a follower hear these HDFS gateways, and these datanodes run.
fn unheard(heard: [&[&[u8]]; 2], datanodes: &[&str]) -> Vec<(Severity, String)> {
    use om_proto::gateways::{Gateway, Kind};
    let mut oms = service(&[Role::Leader, Role::Follower]);
    oms[0].readiness = serde_json::from_str(r#"{"ready": true, "reason": ""}"#).unwrap();
    for (om, advertisements) in oms.iter_mut().zip(heard) {
        for advertisement in advertisements {
            let mut gateway = Gateway::new(Kind::Hdfs, "h".to_owned(), ([10, 0, 0, 1], 1).into());
            gateway.advertisement = advertisement.to_vec();
            om.gateways.push(gateway);
        }
    }
    let node = |id: &&str| Datanode {
        id: (*id).to_owned(),
        host: "h".to_owned(),
        ..healthy().datanodes.remove(0)
    };
    let problems = of_unheard_gateways(&oms, &Vec::from_iter(datanodes.iter().map(node)));
    problems.into_iter().map(|it| (it.severity, it.subject)).collect()
}

#[test]
fn a_leader_that_alone_hears_no_hdfs_gateway_is_reported() {
    assert_eq!(unheard([&[], &[]], &["a"]), []);
    assert_eq!(unheard([&[], &[SEPARATE]], &["a"]), [(Severity::Warning, "OM m1".to_owned())]);
    assert_eq!(unheard([&[SEPARATE], &[SEPARATE]], &["a"]), []);
    assert_eq!(unheard([&[b""], &[b""]], &["a"]), [], "a gateway of an earlier release");
}

#[test]
fn embedded_gateways_of_datanodes_that_no_om_hears_are_reported() {
    for heard in [&[IN_OM][..], &[IN_OM, SEPARATE]] {
        assert_eq!(unheard([heard; 2], &["a"]), [(Severity::Critical, "OM m1".to_owned())]);
    }
    let heard = [&[IN_OM, IN_DATANODE_A][..]; 2];
    assert_eq!(unheard(heard, &["a"]), []);
    assert_eq!(unheard(heard, &["a", "b"]), [(Severity::Warning, "datanode h (b)".to_owned())]);
}
