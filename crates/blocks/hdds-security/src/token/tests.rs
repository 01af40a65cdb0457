use hdds_types::LocalId;

use super::*;
use crate::secret_key::{self, tests::JAVA};

const TEXT: &str = "UgoDZXZlEiJjb25JRDogMSBsb2NJRDogMTE3ODgzNjQwMjE3NjAwMDAxGO3cgaaoNCgBKAIoAygEMGQ6FgiCjJ3sx_Lv5PQBEIfSwJKU2sCVvAEgoCp3ZJVKxOpmI4hGyvhte76_ow2BTUCGRD0VKUzd_qcQSEREU19CTE9DS19UT0tFTiJjb25JRDogMSBsb2NJRDogMTE3ODgzNjQwMjE3NjAwMDAx";

fn key() -> Arc<SecretKey> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("secret_keys.json");
    std::fs::write(&path, JAVA).unwrap();
    Arc::new(secret_key::read_file(&path).unwrap().remove(0))
}

fn block(container: u64, local: u64) -> BlockId {
    BlockId { container: ContainerId(container), local: LocalId(local), bcsid: 0 }
}

#[test]
fn a_token_that_a_java_datanode_took_is_made_again() {
    let (key, block) = (key(), block(1, 117_883_640_217_600_001));
    let all = [Access::Read, Access::Write, Access::Copy, Access::Delete];
    let java = decode(TEXT).unwrap();
    let expires = BlockTokenSecretProto::decode(java.identifier.clone()).unwrap().expiry_date;
    let token = for_block(&key, "eve", block, &all, 100, expires);
    assert_eq!(token, java);
    assert_eq!(encode(&token), TEXT);
    let needed = Needed::Block(block, Access::Read);
    let read = Presented::read(Some(TEXT), &needed).unwrap();
    assert_eq!(read.key(), Some(key.id));
    assert_eq!(read.check(Some(&key), &needed, expires - 1), Ok(()));
    assert_eq!(
        read.check(Some(&key), &needed, expires).unwrap_err(),
        "Expired token for user: eve (auth:SIMPLE)"
    );
}

#[test]
fn what_a_token_does_not_say_it_does_not_allow() {
    let (key, one) = (key(), block(1, 2));
    let now = key.created_ms;
    let token = encode(&for_block(&key, "eve", one, &[Access::Write], 100, now + 10));
    let say = |text: Option<&str>, needed: Needed, known: Option<&Arc<SecretKey>>| {
        let read = Presented::read(text, &needed)?;
        read.check(known, &needed, now)
    };
    let write = Needed::Block(one, Access::Write);
    assert_eq!(say(Some(&token), write.clone(), Some(&key)), Ok(()));
    assert_eq!(say(Some(&token), Needed::Any, None), Ok(()));
    for (text, needed, known, expected) in [
        (None, write.clone(), Some(&key), "Failed to find any token (empty or null.)"),
        (Some(""), Needed::Any, Some(&key), "Failed to find any token (empty or null.)"),
        (Some("x!"), write.clone(), Some(&key), "Failed to decode token : x!"),
        (
            Some(&token[..]),
            write.clone(),
            None,
            "Can't find the signing secret key f4c9bf94-7d87-4602-bc2b-02d142502907 of the token for user: eve (auth:SIMPLE)",
        ),
        (
            Some(&token),
            Needed::Block(one, Access::Read),
            Some(&key),
            "Block token with conID: 1 locID: 2 doesn't have READ permission",
        ),
        (
            Some(&token),
            Needed::Block(block(1, 3), Access::Write),
            Some(&key),
            "ID mismatch. Token for ID: conID: 1 locID: 2 can't be used to access: conID: 1 locID: 3 by user: eve (auth:SIMPLE)",
        ),
    ] {
        assert_eq!(say(text, needed, known).unwrap_err(), expected);
    }
    let other = Arc::new(SecretKey::generate("HmacSHA256", now, 1000).unwrap());
    assert_eq!(
        say(Some(&token), write, Some(&other)).unwrap_err(),
        "Invalid token for user: eve (auth:SIMPLE)"
    );
}

#[test]
fn a_container_token_is_for_its_container_alone() {
    let key = key();
    let now = key.created_ms;
    let text = encode(&for_container(&key, "scm/h@R", ContainerId(7), now + 10));
    for (id, allowed) in [(7, true), (8, false)] {
        let needed = Needed::Container(ContainerId(id));
        let read = Presented::read(Some(&text), &needed).unwrap();
        assert_eq!(read.check(Some(&key), &needed, now).is_ok(), allowed);
    }
}

#[test]
fn lengths_above_127_take_a_marker_byte() {
    let token = CommonToken {
        identifier: bytes::Bytes::from_static(b"id"),
        password: bytes::Bytes::from_static(&[0xff; 200]),
        kind: "K".to_owned(),
        service: "s".repeat(70_000),
    };
    let text = encode(&token);
    assert!(text.starts_with("Amlkj8j_") && !text.contains('='), "{text}");
    assert_eq!(decode(&text), Some(token));
    assert_eq!(decode(&text[..50]), None);
    assert_eq!(decode("jv____8"), None);
}
