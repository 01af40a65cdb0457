//! `ozone debug ratis parse` on segments that Java daemons wrote.

use std::fs;

use super::golden;
use crate::harness::{Outcome, ozone};

fn parse(name: &str, bytes: &[u8], role: &str) -> Outcome {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join(name), bytes).unwrap();
    ozone(home.path(), &format!("debug ratis parse --role={role} -s {name}"))
}

fn entries(text: &str) -> usize {
    text.lines().filter(|line| line.starts_with("(t:")).count()
}

#[test]
fn requests_are_decoded_by_role() {
    let scm = fs::read(golden("ratis/scm/log_inprogress_1")).unwrap();
    let text = parse("log_inprogress_1", &scm, "SCM").ok();
    assert!(text.contains(r#"STATEMACHINELOGENTRY, type: PIPELINE method { name: "addPipeline" "#));
    assert!(text.contains(&format!("Num Total Entries: {}\n", entries(&text))));
    let datanode = fs::read(golden("ratis/datanode/log_inprogress_0")).unwrap();
    let text = parse("log", &datanode, "datanode").ok();
    assert!(text.contains("(t:1, i:0), CONFIGURATIONENTRY(current:id:\""), "{text}");
    assert!(text.contains("cmdType: WriteChunk") && text.contains("METADATAENTRY(c:"), "{text}");
    assert!(parse("log", &datanode, "generic").ok().contains("WRITE: logData.size="));
    parse("log", &datanode, "om").fails(255, "check --role");
}

#[test]
fn torn_and_corrupt_segments_are_printed_up_to_the_corruption() {
    let intact = fs::read(golden("ratis/scm/log_inprogress_1")).unwrap();
    let all = entries(&parse("log", &intact, "scm").ok());
    let end = intact.iter().rposition(|byte| *byte != 0).unwrap();
    let padded = [&intact[..end - 2], &[0; 100]].concat();
    for torn in [&intact[..end - 2], &padded] {
        let outcome = parse("log", torn, "scm");
        outcome.fails(255, "is torn at offset");
        assert_eq!(entries(&outcome.out), all - 1);
    }
    let mut corrupt = intact.clone();
    corrupt[20] ^= 1;
    parse("log", &corrupt, "scm").fails(255, "is corrupt at offset 8: the checksum does not match");
    parse("log", &[&intact[..], b"x"].concat(), "scm").fails(255, "data follow the padding");
    parse("log_1-9999", &intact, "scm").fails(255, "is truncated");
    parse("log", b"", "scm").fails(255, "its header is incomplete");
    parse("log", b"term=1\nvotedFor=", "scm").fails(255, "is not a Raft log segment");
}
