//! What strangers send before they have proven anything: tickets, digests, tokens, requests for certificates.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use hadoop_auth::digest::{DigestClient, DigestServer};
use hadoop_auth::gssapi::{GssapiClient, GssapiServer, Step};
use hadoop_auth::http::CookieSigner;
use hadoop_auth::{Acceptor, Login, Protection};
use hadoop_rpc::sasl::decode_tokens;
use hdds_security::certificate::{Authority, KeyPair, Role, about, from_pem};
use hdds_security::token::{Access, Needed, Presented};
use hdds_types::{BlockId, ContainerId, LocalId};

const SERVICE: &str = "om/127.0.0.1@OZONE.TEST";
const OFFERED: [Protection; 3] =
    [Protection::Privacy, Protection::Integrity, Protection::Authentication];
const BITS: usize = 2048;

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../golden/kerberos").join(name)
}

/// The first byte says what the rest is. For tickets it is a list of changes to a good one: where (two bytes), and which bits.
pub fn sasl(mut data: &[u8]) {
    match crate::byte(&mut data) % 4 {
        0 => tickets(data),
        1 => {
            let _ = DigestServer::user(data);
            let accepted = DigestServer::new(OFFERED.to_vec()).accept(data, "password");
            assert!(accepted.is_err(), "nobody knows the challenge");
        }
        2 => {
            let made = DigestClient::new(data, "user", "password", &OFFERED);
            if let Ok((client, response)) = made {
                assert_eq!(DigestServer::user(&response).expect("our own response"), "user");
                assert!(client.finish(data).is_err(), "a challenge is no answer");
            }
        }
        _ => {
            let text = String::from_utf8_lossy(data);
            assert_eq!(CookieSigner::default().read(&text, 0), None, "nobody knows the secret");
        }
    }
}

fn tickets(changes: &[u8]) {
    static ACCEPTOR: OnceLock<Arc<Acceptor>> = OnceLock::new();
    let acceptor = ACCEPTOR.get_or_init(|| {
        Arc::new(Acceptor::open(SERVICE, &golden("om.keytab")).expect("the keytab of the tests"))
    });
    let login = Login::from_cache_file(&golden("alice.ccache"));
    let ticket = login.ticket(SERVICE).expect("a ticket of the tests");
    let (_, mut token) = GssapiClient::new(&ticket, OFFERED.to_vec()).expect("a good ticket");
    for change in changes.chunks_exact(3) {
        let at = usize::from(change[0]) << 8 | usize::from(change[1]);
        let at = at % token.len();
        token[at] ^= change[2];
    }
    if changes.len() % 3 == 1 {
        token.truncate(usize::from(changes[changes.len() - 1]) * 4);
    }
    let mut server = GssapiServer::new(acceptor.clone(), OFFERED.to_vec());
    let first = server.step(&token);
    assert!(!matches!(first, Ok(Step::Proven { .. })), "a ticket alone proves nothing");
    if first.is_ok() {
        // What comes next has to be wrapped with the key of the ticket.
        let next = server.step(changes);
        assert!(!matches!(next, Ok(Step::Proven { .. })), "nobody knows the key");
    }
}

/// Files of tokens, and what commands to datanodes carry.
pub fn tokens(mut data: &[u8]) {
    let kind = crate::byte(&mut data);
    if let Some(tokens) = decode_tokens(Bytes::copy_from_slice(data)) {
        let bytes: usize = tokens.iter().map(|token| token.identifier.len()).sum();
        assert!(bytes <= data.len(), "{bytes} bytes out of {}", data.len());
    }
    let block = BlockId { container: ContainerId(1), local: LocalId(2), bcsid: 0 };
    let needed = match kind % 3 {
        0 => Needed::Container(block.container),
        1 => Needed::Block(block, Access::Read),
        _ => Needed::Any,
    };
    let text = String::from_utf8_lossy(data);
    if let Ok(presented) = Presented::read(Some(&text), &needed) {
        let is_free = needed == Needed::Any;
        assert_eq!(presented.check(None, &needed, 0).is_ok(), is_free, "without any key");
    }
}

/// Certificates, and requests for them, in PEM and DER.
pub fn certificates(data: &[u8]) {
    static AUTHORITY: OnceLock<Authority> = OnceLock::new();
    let authority = AUTHORITY.get_or_init(|| {
        let key = KeyPair::generate(BITS).expect("a key");
        let life = Duration::from_secs(86_400);
        Authority::root((key, 1), "localhost", &[], "scm", "CID-1", life).expect("a root")
    });
    let text = String::from_utf8_lossy(data);
    for certificate in from_pem(&text).unwrap_or_default() {
        let _ = about(&certificate);
    }
    let _ = about(&data.to_vec().into());
    let life = Duration::from_secs(60);
    if let Ok(chain) = authority.sign(&text, 7, Role::Daemon, BITS, life) {
        let signed = about(&chain[0]).expect("our own certificate");
        assert_eq!(signed.serial, "7");
        assert!(signed.subject.contains("O=CID-1"), "{}", signed.subject);
    }
}
