//! Who gets through TLS, and who does not.

use std::sync::Arc;

use bytes::Buf;
use futures_util::StreamExt;
use ozone_transport::rustls::ClientConfig;
use ozone_transport::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use ozone_transport::{Connection, Credentials, Dialer, Peers, connections, protect, secured};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tower::ServiceExt;

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    root: CertificateDer<'static>,
}

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::new([]).unwrap();
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let root = params.self_signed(&key).unwrap().der().clone();
        Self { issuer: Issuer::new(params, key), root }
    }

    /// Credentials with a certificate of this authority, and trust in it.
    fn member(&self, change: impl FnOnce(&mut CertificateParams)) -> Credentials {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let credentials = Credentials::default();
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        credentials.set_own(vec![certificate.der().clone()], key).unwrap();
        credentials.set_roots(vec![self.root.clone()]);
        credentials
    }
}

/// Whether a byte travels there and back.
async fn meet(server: &Credentials, peers: Peers, client: Arc<ClientConfig>) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let tls = Some(server.server(peers).unwrap());
    let serving = tokio::spawn(async move {
        let mut accepted = Box::pin(protect(
            Box::pin(connections(ozone_transport::Listener::unchecked(listener))),
            tls,
        ));
        while let Some(Ok(mut stream)) = accepted.next().await {
            assert!(matches!(stream, Connection::Tls(_)));
            let byte = stream.read_u8().await.unwrap();
            stream.write_u8(byte + 1).await.unwrap();
            stream.flush().await.unwrap();
        }
    });
    let talk = async {
        let stream = TcpStream::connect(address).await?;
        let name = ServerName::try_from("127.0.0.1").unwrap();
        let mut stream = TlsConnector::from(client).connect(name, stream).await?;
        stream.write_u8(7).await?;
        stream.read_u8().await
    };
    let answer = talk.await;
    serving.abort();
    answer.is_ok_and(|byte| byte == 8)
}

#[tokio::test]
async fn data_of_odd_lengths_travels_whole() {
    let server = Authority::new("ours").member(|_| ());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let tls = Some(server.server(Peers::Anybody).unwrap());
    let client = server.client(Peers::Daemons).unwrap();
    let echo = tokio::spawn(async move {
        let stream = TcpStream::connect(address).await?;
        let name = ServerName::try_from("127.0.0.1").unwrap();
        let stream = TlsConnector::from(client).connect(name, stream).await?;
        let (mut reader, mut writer) = tokio::io::split(stream);
        tokio::io::copy(&mut reader, &mut writer).await
    });
    let mut accepted = Box::pin(protect(
        Box::pin(connections(ozone_transport::Listener::unchecked(listener))),
        tls,
    ));
    let stream = accepted.next().await.unwrap().unwrap();
    let (mut reader, mut writer) = tokio::io::split(stream);
    let parts: Vec<Vec<u8>> = [9, 0, 2048, 1, 70_001, 2047, 300_000, 5, 2049]
        .iter()
        .map(|&length: &usize| (0..length).map(|at| (at * 31 + length) as u8).collect())
        .collect();
    let whole = parts.concat();
    let sending = async {
        let slices = parts.iter().map(|part| &part[..]);
        let mut data = slices.fold(Box::new(&[][..]) as Box<dyn Buf + Send>, |before, part| {
            Box::new(before.chain(part))
        });
        writer.write_all_buf(&mut data).await.unwrap();
        writer.flush().await.unwrap();
    };
    let mut received = vec![0; whole.len()];
    let (_, read) = tokio::join!(sending, reader.read_exact(&mut received));
    read.unwrap();
    assert!(received == whole);
    echo.abort();
}

#[tokio::test]
async fn daemons_want_a_certificate_of_their_cluster_from_each_other() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let server = ours.member(|_| ());
    let member = |authority: &Authority| authority.member(|_| ()).client(Peers::Daemons).unwrap();
    assert!(meet(&server, Peers::Daemons, member(&ours)).await);
    assert!(!meet(&server, Peers::Daemons, member(&theirs)).await);
    // Trusts the server, and has nothing to show.
    let guest = Credentials::default();
    guest.set_roots(vec![ours.root.clone()]);
    assert!(!meet(&server, Peers::Daemons, guest.client(Peers::Daemons).unwrap()).await);
    assert!(meet(&server, Peers::Anybody, guest.client(Peers::Anybody).unwrap()).await);
    // Trusts nobody yet.
    let untrusted = Credentials::default().client(Peers::Anybody).unwrap();
    assert!(!meet(&server, Peers::Anybody, untrusted).await);
}

#[tokio::test]
async fn the_members_of_a_service_accept_no_other_kind_of_daemon() {
    let ours = Authority::new("ours");
    let daemon = |name: &str| {
        ours.member(|params| {
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            if name.starts_with("scm-sub") {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            }
        })
    };
    for (server, client, is_accepted) in [
        ("om@a", "om@b", true),
        ("om@a", "dn@a", false),
        ("scm-sub@a", "scm-sub@b", true),
        ("scm-sub@a", "om@a", false),
    ] {
        let caller = daemon(client).client(Peers::Daemons).unwrap();
        assert_eq!(
            meet(&daemon(server), Peers::Members, caller).await,
            is_accepted,
            "{client} at {server}"
        );
    }
}

#[tokio::test]
async fn a_daemon_may_show_the_certificate_with_which_it_signs() {
    let ours = Authority::new("ours");
    let signer = ours.member(|params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained));
    let member = ours.member(|_| ());
    assert!(meet(&signer, Peers::Daemons, member.client(Peers::Daemons).unwrap()).await);
    assert!(meet(&member, Peers::Daemons, signer.client(Peers::Daemons).unwrap()).await);
}

#[tokio::test]
async fn what_has_expired_or_has_another_name_is_rejected() {
    let ours = Authority::new("ours");
    let client = ours.member(|_| ());
    let old = ours.member(|params| {
        (params.not_before, params.not_after) =
            (date_time_ymd(2001, 1, 1), date_time_ymd(2002, 1, 1));
    });
    assert!(!meet(&old, Peers::Daemons, client.client(Peers::Daemons).unwrap()).await);
    let elsewhere = ours.member(|params| {
        params.subject_alt_names = vec![rcgen::SanType::IpAddress([10, 0, 0, 1].into())];
    });
    assert!(!meet(&elsewhere, Peers::Anybody, client.client(Peers::Anybody).unwrap()).await);
    assert!(meet(&elsewhere, Peers::Daemons, client.client(Peers::Daemons).unwrap()).await);
}

#[tokio::test]
async fn new_certificates_are_used_from_the_next_handshake_on() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let server = old.member(|_| ());
    let client = new.member(|_| ());
    let config = client.client(Peers::Daemons).unwrap();
    assert!(!meet(&server, Peers::Daemons, config.clone()).await);
    client.set_roots(vec![new.root.clone(), old.root.clone()]);
    server.set_roots(vec![new.root.clone(), old.root.clone()]);
    assert!(meet(&server, Peers::Daemons, config).await);
}

#[tokio::test]
async fn a_handshake_completes_after_the_call_that_began_it_was_cancelled() {
    let server = Authority::new("ours").member(|_| ());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let uri = format!("http://{}", listener.local_addr().unwrap());
    let dialer = Dialer::secure(server.client(Peers::Daemons).unwrap());
    let channel = dialer.channel(&uri.parse().unwrap());
    let call = channel.clone().oneshot(http::Request::default());
    let (stream, _) = tokio::select! {
        _ = call => panic!("nobody has responded"),
        accepted = listener.accept() => accepted.unwrap(),
    };
    // Otherwise the server closes the connection after its timeout, and the next call fails on it.
    secured(stream, server.server(Peers::Daemons).unwrap()).await.unwrap();
}
