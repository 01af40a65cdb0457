//! Which certificates an HTTPS port and a TLS client accept, from the files of their trust stores.

use std::sync::Arc;

use hadoop_keystore::Store;
use ozone_transport::rustls::{
    ClientConfig, ClientConnection, Connection, ProtocolVersion, ServerConfig, ServerConnection,
};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, EmailProtection, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, GeneralSubtree, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, NameConstraints, date_time_ymd,
};

use super::{Credentials, Https};

const HOST: &str = "a.example.com";

/// A key with its certificate.
struct Party {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
    /// The key, the certificate, and those of its issuers.
    key: String,
    chain: String,
}

impl Party {
    fn new(issuer: Option<&Self>, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::new([HOST.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, HOST);
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = match issuer {
            Some(issuer) => params.signed_by(&key, &issuer.issuer),
            None => params.self_signed(&key),
        };
        let certificate = certificate.unwrap().pem();
        let chain = certificate.clone() + issuer.map_or("", |issuer| &issuer.chain);
        Self { certificate, chain, key: key.serialize_pem(), issuer: Issuer::new(params, key) }
    }

    fn ca(issuer: Option<&Self>, change: impl FnOnce(&mut CertificateParams)) -> Self {
        Self::new(issuer, |params| {
            let depth = issuer.map_or(0, |issuer| issuer.chain.matches("BEGIN").count());
            params.distinguished_name.push(DnType::CommonName, format!("CA {depth}"));
            params.subject_alt_names.clear();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            change(params);
        })
    }

    fn leaf(&self) -> Self {
        Self::new(Some(self), |_| {})
    }

    fn key_entry(&self) -> String {
        self.key.clone() + &self.chain
    }
}

/// The negotiated version, if a server and a client with these key stores and trust stores complete a handshake.
fn handshake(
    (server, of_clients): (&Party, Option<&str>),
    (client, of_servers): (&Party, &str),
    allows_tls12: bool,
) -> Option<ProtocolVersion> {
    let folder = tempfile::tempdir().unwrap();
    let store = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        Store::new(folder.path().join(name), String::new())
    };
    let https = Https {
        credentials: Credentials::default(),
        own: store("server", &server.key_entry()),
        trusted: of_clients.map(|text| store("clients", text)),
        allows_tls12,
    };
    https.load().unwrap();
    let (trusted, own) = (store("servers", of_servers), store("client", &client.key_entry()));
    connect(
        https.server().unwrap(),
        hadoop_keystore::tls_client(Some(&trusted), Some(&own)).unwrap(),
    )
}

fn connect(server: Arc<ServerConfig>, client: ClientConfig) -> Option<ProtocolVersion> {
    let client = ClientConnection::new(Arc::new(client), HOST.try_into().unwrap()).unwrap();
    let mut ends: [Connection; 2] = [client.into(), ServerConnection::new(server).unwrap().into()];
    while ends.iter().any(|end| end.is_handshaking()) {
        let mut bytes = Vec::new();
        while ends[0].wants_write() {
            ends[0].write_tls(&mut bytes).unwrap();
        }
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            ends[1].read_tls(&mut rest).unwrap();
            ends[1].process_new_packets().ok()?;
        }
        ends.swap(0, 1);
    }
    ends[0].protocol_version()
}

/// Whether `peer` is accepted as a server, and as a client.
fn accepted(peer: &Party, trusted: &str) -> [bool; 2] {
    let other = Party::new(None, |_| {});
    [
        handshake((peer, None), (&other, trusted), true),
        handshake((&other, Some(trusted)), (peer, &other.certificate), true),
    ]
    .map(|version| version.is_some())
}

#[test]
fn a_certificate_is_accepted_only_for_its_purposes() {
    let root = Party::ca(None, |_| {});
    for (purposes, expected) in [
        (vec![], [true, true]),
        (vec![ServerAuth, ClientAuth], [true, true]),
        (vec![ServerAuth], [true, false]),
        (vec![ClientAuth], [false, true]),
        (vec![EmailProtection], [false, false]),
    ] {
        let peer = Party::new(Some(&root), |it| it.extended_key_usages.clone_from(&purposes));
        assert_eq!(accepted(&peer, &root.certificate), expected, "{purposes:?}");
    }
    let peer = Party::new(Some(&root), |it| it.key_usages = vec![KeyUsagePurpose::CrlSign]);
    assert_eq!(accepted(&peer, &root.certificate), [false; 2]);
}

#[test]
fn the_constraints_of_every_issuer_apply() {
    type Change = fn(&mut CertificateParams);
    let no_sub_ca: Change = |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let root = Party::ca(None, |_| {});
    let last = Party::ca(Some(&root), no_sub_ca);
    let too_deep = Party::ca(Some(&last), |_| {}).leaf();
    for trusted in [&root, &last] {
        assert_eq!(accepted(&last.leaf(), &trusted.certificate), [true; 2]);
        assert_eq!(accepted(&too_deep, &trusted.certificate), [false; 2]);
    }
    let changes: [Change; 4] = [
        |it| it.key_usages = vec![KeyUsagePurpose::DigitalSignature],
        |it| it.is_ca = IsCa::ExplicitNoCa,
        |it| it.not_after = date_time_ymd(2001, 1, 1),
        only_other_domain,
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let issuer = Party::ca(Some(&root), change);
        for trusted in [&root, &issuer] {
            assert_eq!(accepted(&issuer.leaf(), &trusted.certificate), [false; 2], "{number}");
        }
    }
}

fn only_other_domain(params: &mut CertificateParams) {
    let permitted_subtrees = vec![GeneralSubtree::DnsName("example.org".to_owned())];
    params.name_constraints =
        Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
}

#[test]
fn a_key_entry_or_a_pinned_certificate_trusts_that_certificate_alone() {
    let root = Party::ca(None, |_| {});
    let (own, sibling) = (root.leaf(), root.leaf());
    for trusted in [own.key_entry(), own.certificate.clone()] {
        assert_eq!(accepted(&own, &trusted), [true; 2]);
        assert_eq!(accepted(&sibling, &trusted), [false; 2]);
    }
    let expired = Party::new(None, |it| it.not_after = date_time_ymd(2001, 1, 1));
    assert_eq!(accepted(&expired, &expired.certificate), [false; 2]);
}

#[test]
fn the_common_name_counts_only_without_alternative_names() {
    let root = Party::ca(None, |_| {});
    for (common, alternative, expected) in [
        ("A.example.com", None, true),
        ("*.example.com", None, true),
        ("*.com", None, false),
        ("b.example.com", None, false),
        (HOST, Some("b.example.com".to_owned()), false),
    ] {
        let server = Party::new(Some(&root), |params| {
            params.distinguished_name.push(DnType::CommonName, common);
            let names = CertificateParams::new(Vec::from_iter(alternative)).unwrap();
            params.subject_alt_names = names.subject_alt_names;
        });
        for trusted in [&root, &server] {
            assert_eq!(accepted(&server, &trusted.certificate)[0], expected, "{common}");
        }
        assert!(!accepted(&server, &Party::ca(None, |_| {}).certificate)[0], "{common}");
    }
    let constrained = Party::ca(Some(&root), only_other_domain);
    let server = Party::new(Some(&constrained), |it| it.subject_alt_names.clear());
    for trusted in [&root, &constrained] {
        assert!(!accepted(&server, &trusted.certificate)[0]);
    }
}

#[test]
fn a_port_can_be_restricted_to_tls_1_3() {
    let allows = |key: &str, value: &str| {
        let mut conf = ozone_config::Configuration::default();
        conf.set(key, value);
        super::allows_tls12(&conf).ok()
    };
    for key in ["ozone.ssl.enabled.protocols", "hadoop.ssl.enabled.protocols"] {
        let found =
            ["", "TLSv1.2", "TLSv1.3, TLSv1.2", "TLSv1.3", "TLSv1.1"].map(|it| allows(key, it));
        assert_eq!(found, [Some(true), Some(true), Some(true), Some(false), None], "{key}");
    }
    let party = Party::new(None, |_| {});
    let version = handshake((&party, None), (&party, &party.certificate), false);
    assert_eq!(version, Some(ProtocolVersion::TLSv1_3));
}
