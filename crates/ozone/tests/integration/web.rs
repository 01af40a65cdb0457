//! The HTTP ports of a local cluster: console logins, requests of other web sites, and interrupted WebHDFS appends.

#![cfg(feature = "daemons")]

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use serde_json::{Value, json};
use test_support::TIMEOUT;

use crate::harness::cluster::Cluster;
use crate::harness::wait_until;

const ANY_KEY: &str = "Authorization: AWS alice:any";
const FOREIGN_HOST: &str = "Host: other.test";
/// The headers that a browser always sends, and that a page cannot remove.
const BROWSER: &str = "Connection: keep-alive\r\nAccept-Encoding: gzip, deflate";

fn start(settings: &[&str]) -> Cluster {
    Cluster::builder().datanodes(1).settings(settings).start()
}

/// Creates the file that [`file`] names, and returns the WebHDFS port.
fn webhdfs(cluster: &Cluster) -> Port {
    cluster.ok("fs -mkdir -p /vol/bucket");
    let port = Port::of(cluster, "HDFS");
    let (status, body) = port.send(&file("PUT", "CREATE"), &[], "old;");
    assert!(status == 201 && body.contains("/webhdfs/v1/vol/bucket/file\""), "{status} {body}");
    port
}

struct Port(String);

impl Port {
    fn of(cluster: &Cluster, service: &str) -> Self {
        Self(cluster.address(service).to_owned())
    }

    fn begin(&self, request: &str, headers: &[&str], length: usize) -> TcpStream {
        let mut head = format!("{request} HTTP/1.1\r\nContent-Length: {length}\r\n");
        if !headers.iter().any(|it| it.starts_with("Host:")) {
            head.extend(["Host: ", &self.0, "\r\n"]);
        }
        head.extend(headers.iter().flat_map(|it| [it, "\r\n"]));
        let mut stream = TcpStream::connect(&self.0).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all((head + "Connection: close\r\n\r\n").as_bytes()).unwrap();
        stream
    }

    fn send(&self, request: &str, headers: &[&str], body: &str) -> (u16, String) {
        finish(self.begin(request, headers, body.len()), body)
    }

    fn status(&self, request: &str, headers: &[&str]) -> u16 {
        self.send(request, headers, "").0
    }

    /// Logs in to the console, and returns the header of the session.
    fn session(&self, request: &str, headers: &[&str], body: &str) -> String {
        let reply = self.send(request, headers, body).1;
        let reply: Value = serde_json::from_str(&reply).expect(&reply);
        format!("X-Console-Session: {}", reply["token"].as_str().unwrap())
    }

    fn change_user(&self, login: &str, change: &str, user: &str) -> u16 {
        let body = json!({ "change": change, "user": user }).to_string();
        self.send("PUT /console/users", &[login], &body).0
    }
}

/// Sends the body, and returns the status and the body of the response.
fn finish(mut stream: TcpStream, body: &str) -> (u16, String) {
    // A server that rejects a request may reset the connection after its response.
    let mut response = String::new();
    let _ = (stream.write_all(body.as_bytes()), stream.read_to_string(&mut response));
    let (head, body) = response.split_once("\r\n\r\n").expect("a response");
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

fn file(method: &str, operation: &str) -> String {
    format!("{method} /webhdfs/v1/vol/bucket/file?op={operation}&user.name=alice&data=true")
}

#[test]
fn a_console_login_ends_with_its_access_key() {
    let admins = format!("ozone.administrators={},boss", ozone_client::user::current());
    let cluster = start(&["ozonide.s3.access.control=true", &admins]);
    let console = Port::of(&cluster, "console");
    let added = cluster.ok("admin user add --inherit boss -e");
    let secret = added.split("SECRET_ACCESS_KEY=").nth(1).unwrap().lines().next().unwrap();
    let key = json!({ "accessKey": "boss", "secret": secret.trim_matches('\'') }).to_string();
    let [first, second, third] =
        [(); 3].map(|()| console.session("PUT /console/s3/session", &[], &key));
    assert_eq!(console.change_user(&first, "addUser", "alice"), 200);

    cluster.ok("admin user remove boss");
    assert_eq!(console.change_user(&first, "addUser", "boss"), 401);
    cluster.ok("admin user add --inherit boss");
    assert_eq!(console.status("GET /api/v1/volumes", &[&second]), 401);
    wait_until("the end of the session", || {
        console.status("GET /console/s3/request", &[&third]) == 401
    });
}

#[test]
fn a_console_visitor_manages_only_the_access_key_of_their_principal() {
    let cluster = Cluster::builder().datanodes(1).secure().start();
    let give = cluster.banner.iter().find(|line| line.contains("keys give alice")).unwrap();
    cluster.ok(give.trim().strip_prefix("ozone ").unwrap());
    let header = cluster.ok("-Dozonide.security.key.file=alice.keys keys header").trim().to_owned();
    let console = Port::of(&cluster, "console");
    for login in [console.session("POST /console/session", &[&header], ""), header] {
        assert_eq!(console.change_user(&login, "addUser", "alice"), 403);
        assert_eq!(console.change_user(&login, "addUser", "alice@KEYS"), 200);
        assert_eq!(console.change_user(&login, "renewSecret", "alice@KEYS"), 200);
        cluster.ok("s3 revokesecret -y -u alice@KEYS");
    }
    assert_eq!(
        console.change_user(cluster.ok("keys header").trim(), "removeUser", "alice@KEYS"),
        200
    );
}

#[test]
fn every_loopback_port_rejects_dns_rebinding_and_serves_proxies() {
    let cluster = start(&["ozonide.http.allowed.hosts=listed.test"]);
    webhdfs(&cluster);
    let (open, proxy) = (file("GET", "OPEN"), "X-Forwarded-For: 127.0.0.1");
    let pages =
        ["Ozone Manager", "SCM", "datanodes", "HDFS", "console"].map(|it| (it, "GET /conf"));
    for (service, request) in [("HDFS", &*open), ("S3", "GET /")].into_iter().chain(pages) {
        for (headers, expected) in [
            (&[FOREIGN_HOST][..], 403),
            (&[FOREIGN_HOST, BROWSER, proxy], 403),
            (&[FOREIGN_HOST, proxy], 200),
            (&["Host: listed.test:80", BROWSER], 200),
            (&["Host: host.docker.internal"], 200),
            (&[BROWSER], 200),
        ] {
            let status =
                Port::of(&cluster, service).status(request, &[headers, &[ANY_KEY]].concat());
            assert_eq!(status, expected, "{service} {request} {headers:?}");
        }
    }
    let (s3, date) = (
        Port::of(&cluster, "S3"),
        chrono::Utc::now().format("x-amz-date: %a, %d %b %Y %T GMT").to_string(),
    );
    assert_eq!(s3.status("GET /", &[FOREIGN_HOST, ANY_KEY, &date]), 200);
    assert_eq!(s3.status("GET /", &[FOREIGN_HOST, ANY_KEY, &date, BROWSER]), 403);
}

#[test]
fn a_page_of_another_origin_changes_neither_files_nor_log_levels() {
    let cluster = start(&[]);
    let (port, append) = (webhdfs(&cluster), file("POST", "APPEND"));
    for origin in ["Origin: http://other.test", "Origin: null", "Origin: http://127.0.0.1:1"] {
        assert_eq!(port.send(&append, &[origin], "foreign;").0, 403, "{origin}");
    }
    port.send(&append, &["Content-Type: application/x-www-form-urlencoded"], "curl;");
    port.send(&append, &[&format!("Origin: http://{}", port.0)], "own;");
    assert_eq!(port.send(&file("GET", "OPEN"), &[], "").1, "old;curl;own;");
    let set = |site| port.status("GET /logLevel?log=recon&level=INFO", &[site]);
    assert_eq!(["Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-origin"].map(set), [403, 200]);
}

#[test]
fn a_foreign_page_posts_to_an_open_s3_port_only_with_a_cors_rule() {
    let cluster = start(&["ozone.s3g.domain.name=s3.test"]);
    let (s3, bucket) = (Port::of(&cluster, "S3"), "Host: photos.s3.test:9878");
    assert_eq!(s3.status("PUT /", &[bucket, ANY_KEY, BROWSER]), 200);
    let request = "POST /key?uploads&AWSAccessKeyId=alice&Signature=any&Expires=4000000000";
    let post = |origin| s3.status(request, &[bucket, origin, BROWSER]);
    let origins = ["Origin: http://other.test", "Origin: null", "Origin: http://localhost:3000"];
    assert_eq!(origins.map(post), [403, 403, 200]);
    let rules = "<CORSConfiguration><CORSRule><AllowedOrigin>http://other.test</AllowedOrigin>\
                 <AllowedMethod>POST</AllowedMethod></CORSRule></CORSConfiguration>";
    assert_eq!(s3.send("PUT /?cors", &[bucket, ANY_KEY], rules).0, 200);
    assert_eq!(origins.map(post), [200, 403, 200]);
}

#[test]
fn an_interrupted_append_closes_its_own_lease_and_no_other() {
    let cluster = start(&["ozone.scm.block.size=4MB"]);
    let port = webhdfs(&cluster);
    let is_open = || cluster.ok("sh key info /vol/bucket/file").contains("hsyncClientId");
    let begin = |length| {
        let stream = port.begin(&file("POST", "APPEND"), &[], length);
        wait_until("the start of the append", is_open);
        stream
    };
    let interrupt = |stream: TcpStream| {
        stream.shutdown(Shutdown::Write).unwrap();
        assert_ne!(finish(stream, "").0, 200);
    };
    let stalled = begin(4);
    assert_eq!(port.status(&file("DELETE", "DELETE"), &[]), 200);
    webhdfs(&cluster);
    let next = begin(4);
    interrupt(stalled);
    assert_eq!(finish(next, "new;"), (200, String::new()));

    let mut large = begin(20 << 20);
    large.write_all(&vec![b'x'; 9 << 20]).unwrap();
    interrupt(large);
    assert!(!is_open());
    assert_eq!(port.send(&file("GET", "OPEN"), &[], "").1, "old;new;");
}
