//! `ozone debug ldb` on rows that Java daemons wrote.

use std::fs;
use std::path::Path;

use ozone_db::{Batch, Durability, Store};
use ozone_db_rocks::{RocksSettings, RocksStore};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{golden, keys};
use crate::harness::{Outcome, contents, ozone};

/// A directory with the database `db`, made of `golden/<daemon>/rows.tsv` and further lines of that form.
fn database(daemon: &str, more: &'static str) -> TempDir {
    let text: &str = fs::read_to_string(golden(&format!("{daemon}/rows.tsv"))).unwrap().leak();
    let (mut tables, mut batch) = (Vec::new(), Batch::default());
    for line in text.lines().chain(more.lines()) {
        let columns: Vec<_> = line.split('\t').collect();
        tables.push(columns[0]);
        if let [table, key, value] = columns[..] {
            batch.put(table, hex::decode(key).unwrap(), hex::decode(value).unwrap());
        }
    }
    let home = tempfile::tempdir().unwrap();
    let store = RocksStore::open(&home.path().join("db"), &tables, &RocksSettings::default());
    store.unwrap().write(batch, Durability::Synced).unwrap();
    home
}

fn scan(home: &TempDir, options: &str) -> Outcome {
    ozone(home.path(), &format!("debug ldb --db db scan --cf {options}"))
}

#[test]
fn every_table_is_printed_and_no_file_changes() {
    for daemon in ["om", "scm", "datanode"] {
        let home = database(daemon, "");
        let rows = fs::read_to_string(golden(&format!("{daemon}/rows.tsv"))).unwrap();
        let before = contents(home.path());
        let tables = ozone(home.path(), "debug ldb ls --db=db").ok();
        assert!(tables.lines().count() > 5);
        for table in tables.lines() {
            let stored = rows.lines().filter(|row| row.starts_with(&format!("{table}\t"))).count();
            assert_eq!(keys(&scan(&home, table).json()).len(), stored, "{table}");
        }
        assert!(before == contents(home.path()), "{daemon}");
    }
}

#[test]
fn values_have_the_field_names_of_java() {
    let om = database("om", "");
    let volume = &scan(&om, "volumeTable").json()["/vol2"];
    assert_eq!(
        (&volume["ownerName"], &volume["quotaInBytes"]),
        (&json!("alice"), &json!(10_u64 << 30))
    );
    let key = &scan(&om, "keyTable").json()["/vol1/buck1/three"];
    assert_eq!(
        key["replicationConfig"],
        json!({"replicationFactor": "THREE", "replicationType": "RATIS"})
    );
    assert_eq!(key["keyLocationVersions"][0]["locationVersionMap"]["0"][0]["length"], 5 << 20);
    assert!(key["objectID"].as_i64().unwrap() < 0);
    let schema = ozone(om.path(), "debug ldb --db db value-schema --cf keyTable --depth 1").json();
    assert_eq!(
        keys(&schema["OmKeyInfo"])
            .into_iter()
            .filter(|name| key.get(name).is_some())
            .collect::<Vec<_>>(),
        keys(key)
    );

    let scm = database("scm", "");
    assert_eq!(scan(&scm, "containers").json()["7"]["containerID"], 7);
    let pipelines = scan(&scm, "pipelines").json();
    let id = keys(&pipelines)[0];
    assert_eq!(pipelines[id]["id"]["id"], id);
    assert_eq!(keys(&scan(&scm, &format!("pipelines -s {id} -e {id}")).json()), [id]);
    assert_eq!(keys(&scan(&scm, "containers -s 9 -e 10").json()), ["9", "10"]);
}

#[test]
fn options_select_rows_and_fields() {
    let om = database("om", "");
    let names = |options: &str| {
        let rows = scan(&om, &format!("keyTable --with-keys=false {options}")).json();
        let names = rows.as_array().unwrap().iter().map(|key| key["keyName"].as_str().unwrap());
        names.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names(""), "empty one over three dir/deep");
    assert_eq!(names("-l 2"), "empty one");
    assert_eq!(names("-l -1 --sk /vol1/buck1/one --ek /vol1/buck1/over"), "one over");
    assert_eq!(names("--filter dataSize:greater:6,keyName:regex:^o -l 1"), "one");
    assert_eq!(names("--filter dataSize:LESSER:5"), "empty");
    assert_eq!(
        names("--filter keyLocationVersions.locationVersionMap.length:equals:6"),
        "one dir/deep"
    );
    assert_eq!(names("--filter replicationConfig.codec:equals:RS"), "");
    let one = scan(&om, "keyTable -l 1 --compact --fields keyName,acls.type").ok();
    let expected =
        r#"{ "/vol1/buck1/empty": {"keyName":"empty","acls":[{"type":"USER"},{"type":"GROUP"}]}"#;
    assert_eq!(one, format!("{expected}\n }}\n"));
    assert_eq!(scan(&om, "keyTable --count").ok(), "5\n");

    scan(&om, "keyTable --out dump/keys --max-records-per-file 2").ok();
    let parts = contents(&om.path().join("dump")).into_values();
    let sizes: Vec<_> =
        parts.map(|part| keys(&serde_json::from_slice::<Value>(&part).unwrap()).len()).collect();
    assert_eq!(sizes, [2, 2, 1]);
}

#[test]
fn a_container_id_selects_its_rows() {
    let datanode = database("datanode", "");
    let counters = scan(&datanode, "metadata --cid 3").json();
    assert!(keys(&counters).iter().all(|key| key.starts_with("3|#")), "{counters}");
    for bounds in ["--cid 3 -s #BCSID -e #BCSID", "-s 3|#BCSID -e 3|#BCSID"] {
        assert_eq!(keys(&scan(&datanode, &format!("metadata {bounds}")).json()), ["3|#BCSID"]);
    }
}

#[test]
fn databases_of_single_containers_are_read_without_naming_their_schema() {
    for (database, table) in
        [("schema1/3/metadata/3", "default"), ("schema2/1001/metadata/1001", "block_data")]
    {
        let command = format!("debug ldb --db {database}-dn-container.db scan --cf {table}");
        let rows = ozone(&golden("datanode/containers"), &command).json();
        let block = keys(&rows).into_iter().find(|key| !key.starts_with('#')).unwrap();
        assert_eq!(rows[block]["blockID"]["containerBlockID"]["localID"].to_string(), block);
    }
}

#[test]
fn a_corrupt_row_is_reported_and_the_scan_continues() {
    let om = database("om", "keyTable\t2f61\tffff");
    let outcome = scan(&om, "keyTable");
    outcome.fails(255, "1 rows of keyTable are corrupt");
    let rows = &outcome.documents()[0];
    assert_eq!((&rows["/a"]["hex"], keys(rows).len()), (&json!("ffff"), 6));
}

#[test]
fn invalid_arguments_are_rejected() {
    let om = database("om", "");
    scan(&om, "keytable").fails(255, "Table with name 'keytable' not found");
    scan(&om, "keyTable -l 0").fails(255, "positive number");
    scan(&om, "keyTable --fields acls.typo").fails(2, "no such field: 'typo'");
    scan(&om, "keyTable --filter dataSize:equals").fails(2, "<field>:<operator>:<value>");
    scan(&om, "keyTable --filter dataSize:greater:many").fails(2, "need a number");
    scan(&om, "keyTable --out db/CURRENT").fails(2, "inside the database");
    ozone(om.path(), "debug ldb --db . ls").fails(255, "not a RocksDB directory");
    ozone(om.path(), "debug ldb --db absent ls").fails(255, "File not found");
    ozone(Path::new("."), "debug ldb ls").fails(2, "Missing required option: '--db=<dbPath>'");
}
