use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::routing::get;
use ozone_config::{Configuration, Sources};
use rcgen::{CertificateParams, KeyPair};
use tempfile::TempDir;

use super::Https;
use crate::tests::keys;
use crate::{Daemon, HttpServer, HttpSettings, PageClient};

fn given(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/https/testdata").join(name)
}

fn site(folder: &TempDir, file: &str, properties: &[(&str, &str)]) {
    let write = |(name, value): &(&str, &str)| {
        format!("<property><name>{name}</name><value>{value}</value></property>\n")
    };
    let text: String = properties.iter().map(write).collect();
    fs::write(folder.path().join(file), format!("<configuration>\n{text}</configuration>\n"))
        .unwrap();
}

fn conf(folder: &TempDir) -> Configuration {
    let directory = Some(folder.path().to_owned());
    Configuration::load(&Sources { directory, ..Sources::default() }).unwrap()
}

/// What becomes of a store in `ssl-server.xml`.
fn opened(location: &str, passwords: [&str; 2]) -> Result<String, String> {
    let folder = tempfile::tempdir().unwrap();
    let [password, key_password] = passwords;
    let location = ("ssl.server.keystore.location", location);
    let password = ("ssl.server.keystore.password", password);
    let key = ("ssl.server.keystore.keypassword", key_password);
    site(&folder, "ssl-server.xml", &[location, password, key]);
    let https = Https::of_server(&conf(&folder)).map_err(|error| format!("{error:#}"))?;
    Ok(format!("{:?}", https.unwrap().credentials))
}

/// A certificate and its key, as PEM.
fn pem() -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let names = ["localhost".to_owned(), "127.0.0.1".to_owned()];
    let certificate = CertificateParams::new(names).unwrap().self_signed(&key).unwrap();
    (certificate.pem(), key.serialize_pem())
}

#[test]
fn keys_are_read_from_what_keytool_and_openssl_write() {
    let shown = "Credentials { chain: Some(1), roots: 0 }";
    let path = |name| given(name).display().to_string();
    assert_eq!(opened(&path("own.jks"), ["storepass", "keypass1"]).unwrap(), shown);
    assert_eq!(opened(&path("own.p12"), ["storepass", "storepass"]).unwrap(), shown);
    let folder = tempfile::tempdir().unwrap();
    let (certificate, key) = pem();
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let (chain, alone) = (file("fullchain.pem", &certificate), file("privkey.pem", &key));
    assert_eq!(opened(&format!("{chain},{alone}"), ["", ""]).unwrap(), shown);
    let both = file("both.pem", &format!("{key}{certificate}").replace('\n', "\r\n"));
    assert_eq!(opened(&both, ["", ""]).unwrap(), shown);
}

#[test]
fn passwords_of_a_key_store_may_be_in_a_credential_provider() {
    let folder = tempfile::tempdir().unwrap();
    let own = given("own.jks");
    site(&folder, "ssl-server.xml", &[("ssl.server.keystore.location", own.to_str().unwrap())]);
    let error = format!("{:#}", Https::of_server(&conf(&folder)).unwrap_err());
    assert!(error.contains("no password is set"), "{error}");

    let root = env!("CARGO_MANIFEST_DIR");
    let provider = format!("jceks://file{root}/../../../golden/credentials/default.jceks");
    site(&folder, "core-site.xml", &[("hadoop.security.credential.provider.path", &provider)]);
    assert!(Https::of_server(&conf(&folder)).unwrap().is_some());
}

#[test]
fn what_is_wrong_with_a_store_is_said() {
    let path = |name| given(name).display().to_string();
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, bytes: &[u8]| {
        let path = folder.path().join(name);
        fs::write(&path, bytes).unwrap();
        path.display().to_string()
    };
    let (certificate, key) = pem();
    let cut = fs::read(given("own.jks")).unwrap();
    let hidden = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    for (location, passwords, reason) in [
        (path("own.jks"), ["storepas", "keypass1"], "password is incorrect"),
        (path("own.jks"), ["storepass", "storepass"], "the key password is incorrect"),
        (path("own.p12"), ["wrong", "wrong"], "password is incorrect"),
        (path("trusted.jks"), ["storepass", ""], "contains no private key"),
        (file("cut.jks", &cut[..300]), ["storepass", ""], "corrupt"),
        (file("empty", b""), ["", ""], "not a PEM, PKCS 12 or JKS file"),
        (file("old", &[0xCE; 40]), ["", ""], "convert it"),
        (file("key.pem", key.as_bytes()), ["", ""], "no certificate; name both files"),
        (file("cert.pem", certificate.as_bytes()), ["", ""], "contains no private key"),
        (file("hidden.pem", format!("{certificate}{hidden}").as_bytes()), ["", ""], "openssl pkey"),
        (path("absent"), ["", ""], "reading"),
    ] {
        let error = opened(&location, passwords).unwrap_err();
        assert!(error.contains(reason), "{location}: {error}");
    }
}

async fn serve(conf: &Configuration) -> anyhow::Result<HttpServer> {
    let settings = HttpSettings::read(conf, &keys())?;
    let registry = crate::registry("OzoneManager", "h");
    let conf = Arc::new(conf.clone());
    let (beans, readiness) =
        (Arc::new(Vec::new), crate::health::probe(|| Ok(String::new()).into()));
    let daemon = Daemon { title: "Ozone Manager", conf, registry, beans, readiness };
    let own =
        crate::Pages::one("/hello", crate::Callers::Users, get(|| std::future::ready("hello")));
    HttpServer::start(&settings, daemon, own).await
}

#[tokio::test]
async fn pages_are_seen_by_who_trusts_their_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let (own, trusted) = (given("own.jks"), given("trusted.jks"));
    let (own, trusted) = (own.to_str().unwrap(), trusted.to_str().unwrap());
    site(
        &folder,
        "ozone-site.xml",
        &[
            ("ozone.http.policy", "HTTPS_ONLY"),
            ("ozone.om.https-address", "localhost:0"),
            ("ozone.om.https-bind-host", "127.0.0.1"),
        ],
    );
    let server = [
        ("ssl.server.keystore.location", own),
        ("ssl.server.keystore.password", "storepass"),
        ("ssl.server.keystore.keypassword", "keypass1"),
        ("ssl.server.truststore.location", trusted),
        ("ssl.server.truststore.password", "storepass"),
    ];
    site(&folder, "ssl-server.xml", &server);
    let client = [
        ("ssl.client.truststore.location", trusted),
        ("ssl.client.truststore.password", "storepass"),
        ("ssl.client.keystore.location", own),
        ("ssl.client.keystore.password", "storepass"),
        ("ssl.client.keystore.keypassword", "keypass1"),
    ];
    site(&folder, "ssl-client.xml", &client[..2]);
    let mut conf = conf(&folder);
    let server = serve(&conf).await.unwrap();
    assert_eq!(server.address(), None);
    let ask = async |server: &HttpServer, conf: &Configuration| {
        let address = server.secure_address().unwrap().to_string();
        PageClient::read(conf, None).unwrap().get(&address, "/hello", 100).await
    };
    assert_eq!(ask(&server, &conf).await.unwrap(), "hello");

    conf.set("ozone.https.client.need-auth", "true");
    let strict = serve(&conf).await.unwrap();
    assert!(ask(&strict, &conf).await.is_err());
    site(&folder, "ssl-client.xml", &client);
    assert_eq!(ask(&strict, &conf).await.unwrap(), "hello");

    fs::remove_file(folder.path().join("ssl-client.xml")).unwrap();
    assert!(ask(&server, &conf).await.is_err());
}

#[tokio::test]
async fn without_a_key_https_stays_closed_and_http_does_not_take_its_place() {
    let folder = tempfile::tempdir().unwrap();
    let mut conf = conf(&folder);
    conf.set("ozone.http.policy", "HTTPS_ONLY");
    let server = serve(&conf).await.unwrap();
    assert_eq!((server.address(), server.secure_address()), (None, None));
}

#[tokio::test(start_paused = true)]
async fn a_renewed_certificate_is_shown_without_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("own.pem");
    let (certificate, key) = pem();
    fs::write(&path, format!("{certificate}{key}")).unwrap();
    site(&folder, "ssl-server.xml", &[("ssl.server.keystore.location", path.to_str().unwrap())]);
    let https = Https::of_server(&conf(&folder)).unwrap().unwrap();
    let following = tokio::spawn(https.clone().follow());
    tokio::task::yield_now().await;
    let write = |text: String, age: u64| {
        let file = fs::File::create(&path).unwrap();
        std::io::Write::write_all(&mut &file, text.as_bytes()).unwrap();
        let at = std::time::SystemTime::now() + std::time::Duration::from_secs(age);
        file.set_modified(at).unwrap();
    };
    // Half written: the old one stays.
    write(certificate.clone(), 1);
    tokio::time::sleep(super::RELOAD_INTERVAL * 2).await;
    assert!(format!("{:?}", https.credentials).contains("Some(1)"));
    write(format!("{certificate}{}{key}", pem().0), 2);
    while !format!("{:?}", https.credentials).contains("Some(2)") {
        tokio::time::sleep(super::RELOAD_INTERVAL).await;
    }
    following.abort();
}
