use std::time::{Duration, UNIX_EPOCH};

use ozone_config::Configuration;

use super::*;

const BITS: usize = 2048;
const DAY: Duration = Duration::from_secs(86_400);

fn key() -> KeyPair {
    KeyPair::generate(BITS).unwrap()
}

fn subject(name: &str) -> Subject {
    Subject { common_name: name.to_owned(), scm_id: None, cluster_id: None }
}

fn root() -> Authority {
    Authority::root((key(), 1), "host1", &own_names("host1"), "scm-1", "CID-1", DAY).unwrap()
}

#[test]
fn the_root_signs_for_scms_and_they_for_all_daemons() {
    let root = root();
    let signer = key();
    let mut wanted = subject("scm-sub@host2");
    (wanted.scm_id, wanted.cluster_id) = (Some("scm-2".into()), Some("CID-1".into()));
    let asked = request(&signer, &wanted, &own_names("host2"), true).unwrap();
    let chain = root.sign(&asked, 2, Role::Scm, BITS, DAY).unwrap();
    let scm = Authority::new(signer, chain, "scm-2", "CID-1");

    let daemon = key();
    let asked = request(&daemon, &subject("om@host3"), &own_names("host3"), false).unwrap();
    let chain = scm.sign(&asked, 3, Role::Daemon, BITS, DAY).unwrap();
    assert_eq!(chain.len(), 3);
    let own = about(&chain[0]).unwrap();
    assert_eq!((own.serial.as_str(), own.common_name.as_str()), ("3", "om@host3"));
    assert_eq!(own.subject, "CN=om@host3, OU=scm-2, O=CID-1, serialNumber=3");
    assert_eq!(own.issuer, "CN=scm-sub@host2, OU=scm-2, O=CID-1, serialNumber=2");
    assert_eq!(
        about(&chain[2]).unwrap().subject,
        "CN=scm@host1, OU=scm-1, O=CID-1, serialNumber=1"
    );
    assert_eq!(from_pem(&to_pem(&chain)).unwrap(), chain);

    let credentials = ozone_transport::Credentials::default();
    Store::show(&credentials, &daemon, &chain, &[]).unwrap();
    assert!(Store::show(&credentials, &key(), &chain, &[]).is_err(), "the key of somebody else");
}

#[test]
fn what_a_request_may_not_have_is_rejected() {
    let root = root();
    let key = key();
    let mut other = subject("om@host");
    other.cluster_id = Some("CID-2".to_owned());
    let sign = |subject: &Subject, signs: bool, bits: usize| {
        let asked = request(&key, subject, &own_names("host"), signs).unwrap();
        root.sign(&asked, 9, Role::Daemon, bits, DAY).map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(sign(&subject("om@host"), false, BITS), Ok(()));
    let rejected = sign(&other, false, BITS).unwrap_err();
    assert_eq!(rejected, "ScmId and ClusterId in CSR subject are incorrect.");
    assert!(sign(&subject("om@host"), true, BITS).unwrap_err().contains("only an SCM"));
    assert!(sign(&subject("om@host"), false, 4096).unwrap_err().contains("4096 bits"));
    let mut asked = request(&key, &subject("om@host"), &[], false).unwrap();
    asked.replace_range(100..104, "AAAA");
    assert!(root.sign(&asked, 9, Role::Daemon, BITS, DAY).is_err());
    assert!(root.sign("no request", 9, Role::Daemon, BITS, DAY).is_err());
}

#[test]
fn a_daemon_finds_what_it_kept() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    let files = Files::read(&Configuration::default()).unwrap();
    let store = Store::new(&folder.path().join("om"), files);
    assert!(store.key().unwrap().is_none() && store.roots().unwrap().is_empty());
    let key = store.key_or_new(BITS).unwrap();
    assert_eq!(store.key_or_new(BITS).unwrap().private_pem(), key.private_pem());
    let private = folder.path().join("om/keys/private.pem");
    assert_eq!(private.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let asked = request(&key, &subject("om@host"), &own_names("host"), false).unwrap();
    let chain = root().sign(&asked, 5, Role::Daemon, BITS, DAY).unwrap();
    assert_eq!(store.keep(&chain).unwrap(), "5");
    assert_eq!(store.chain("5").unwrap().unwrap(), chain);
    assert_eq!(store.roots().unwrap(), chain[1..]);
    assert!(store.chain("6").unwrap().is_none());
    // What a crash left: the certificate is asked for again.
    let path = folder.path().join("om/certs/5.crt");
    std::fs::write(&path, "").unwrap();
    assert!(store.chain("5").unwrap().is_none());
    std::fs::write(&path, "-----BEGIN CERT").unwrap();
    assert!(store.chain("5").unwrap_err().to_string().contains("certs/5.crt"));
}

#[test]
fn a_certificate_does_not_name_a_host_that_has_another_name_or_address_now() {
    let root = root();
    assert!(names_host(&root.chain()[0], "host1"));
    assert!(!names_host(&root.chain()[0], "host1.example.com"));
    assert!(!names_host(&root.chain()[0], "192.0.2.7"));
}

#[test]
fn after_a_clock_was_ahead_only_the_certificates_of_daemons_are_not_valid_yet() {
    let (root, daemon) = (root(), key());
    let sign = |role| {
        let asked = request(&daemon, &subject("om@host"), &own_names("host"), false).unwrap();
        root.sign(&asked, 3, role, BITS, DAY).unwrap()
    };
    let (chain, day_ms) = (sign(Role::Daemon), 86_400_000);
    let issued = first_end(&chain) - day_ms;
    assert_eq!(why_invalid(&chain, issued), None);
    assert!(why_invalid(&chain, issued + 2 * day_ms).unwrap().contains("3 expired on"));
    let corrected = issued - 400 * day_ms;
    assert!(why_invalid(&chain, corrected).unwrap().contains("3 is not valid before"));
    assert_eq!(why_invalid(&sign(Role::Scm), corrected), None);
    assert_eq!(cluster_id(&chain[0]).as_deref(), Some("CID-1"));
}

#[test]
fn a_certificate_is_valid_by_the_cluster_time_and_by_the_wrong_clock_of_its_signer() {
    let (root, day_ms) = (root(), 86_400_000);
    let asked = request(&key(), &subject("dn@host"), &own_names("host"), false).unwrap();
    let own_ms = first_end(root.chain()) - day_ms / 2;
    for cluster_ms in [own_ms - 400 * day_ms, own_ms + 400 * day_ms] {
        let time = UNIX_EPOCH + Duration::from_millis(cluster_ms);
        let chain = root.sign_at(&(time..=time), &asked, 3, Role::Daemon, BITS, DAY).unwrap();
        assert_eq!([own_ms, cluster_ms].map(|now| why_invalid(&chain[..1], now)), [None, None]);
    }
}
