//! The commands that show sizes.

#![cfg(feature = "daemons")]

use crate::harness::cluster::Cluster;

#[test]
fn sizes_quotas_and_the_keys_of_a_container_come_from_the_ozone_manager() {
    let cluster = Cluster::start();
    // Returns the output with single spaces between its words.
    let run = |words: &str| cluster.ok(words).split_whitespace().collect::<Vec<_>>().join(" ");
    std::fs::write(cluster.home().join("data"), [7; 3000]).unwrap();
    run("sh volume create /vol");
    run(
        "sh bucket create /vol/tree --layout FILE_SYSTEM_OPTIMIZED --space-quota 10GB --namespace-quota 100",
    );
    run("sh bucket create /vol/flat --layout LEGACY");
    run("sh bucket create /vol/objects --layout OBJECT_STORE");
    for key in ["tree/a/one", "tree/b/c/two", "tree/b/three", "objects/x/four"] {
        run(&format!("sh key put -t RATIS -r ONE /vol/{key} data"));
    }
    run("fs -mv /vol/tree/b /vol/tree/moved");
    assert_eq!(
        run("admin namespace du -r /vol/tree"),
        "Path : /vol/tree Total Size : 8 KB Total Disk Usage : 8 KB Size of Direct Keys : 0 bytes \
         DU Size Disk Usage Path Name 5 KB 5 KB /vol/tree/moved/ 2 KB 2 KB /vol/tree/a/"
    );
    assert_eq!(
        run("admin namespace summary /vol"),
        "Entity Type : \"VOLUME\" Buckets : 3 Directories : 4 Keys : 4"
    );
    assert_eq!(run("admin namespace dist /"), "File Size Distribution 2 KB -- 4 KB - 100.0% (4)");
    assert_eq!(
        run("admin namespace quota /vol/tree"),
        "Quota Allowed : 10 GB Used : 8 KB Remaining : 9 GB"
    );
    assert!(run("admin namespace quota /").contains("Used : 11 KB"));
    assert_eq!(run("fs -du /vol"), "0 0 /vol/flat 3000 3000 /vol/objects 9000 9000 /vol/tree");
    assert_eq!(run("fs -count -q /vol/tree"), "100 94 10737418240 10737409240 4 3 9000 /vol/tree");
    assert_eq!(run("fs -count -q /vol"), "none inf none inf 8 4 12000 /vol");
    assert!(!run("fs -df /").contains(&i64::MAX.to_string()));

    let key: serde_json::Value =
        serde_json::from_str(&run("sh key info /vol/tree/moved/c/two")).unwrap();
    let container = &key["ozoneKeyLocations"][0]["containerID"];
    assert!(
        run(&format!("admin container info --keys {container}")).contains("/vol/tree/moved/c/two")
    );
    assert!(!run(&format!("admin container info {container}")).contains("/vol/tree"));

    run("fs -mkdir /vol/flat/d");
    run("fs -touch -t 20200615:120000 /vol/flat/d");
    assert!(run("fs -ls -d /vol/flat/d").contains("2020-06-15"));
}
