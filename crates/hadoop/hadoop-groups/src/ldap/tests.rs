//! Lookups against a server that speaks just enough of RFC 4511.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use super::*;

const PAGING: &[u8] = b"1.2.840.113556.1.4.319";
const GROUPS: usize = 1200;
const SIZE_LIMIT: usize = 500;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Limit {
    /// The size limit applies to each page, as in Active Directory.
    PerPage,
    /// It applies to all pages together, as in OpenLDAP.
    Total,
    /// The paging control is rejected.
    NoPaging,
    /// Every search for groups exceeds it with no result.
    Always,
}

fn ber(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [&[tag, 0x82][..], &u16::try_from(content.len()).unwrap().to_be_bytes(), &content].concat()
}

fn read_message(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut read = |count: usize| {
        let mut bytes = vec![0; count];
        stream.read_exact(&mut bytes).ok().map(|()| bytes)
    };
    let length = match read(2)?[1] {
        short @ ..0x80 => short.into(),
        long => read((long & 0x7f).into())?.iter().fold(0, |sum, it| sum << 8 | usize::from(*it)),
    };
    read(length)
}

/// Every user is in the groups `g0000` to `g1199`.
fn respond(request: &[u8], limit: Limit) -> Vec<u8> {
    let text = String::from_utf8_lossy(request);
    let message = |parts: &[&[u8]]| ber(0x30, &[&request[..3], &parts.concat()]);
    let result = |tag, code: u32| ber(tag, &[&[10, 1, code as u8, 4, 0, 4, 0]]);
    let entry = |name: &str| {
        let name = ber(4, &[name.as_bytes()]);
        let attribute = ber(0x30, &[&ber(4, &[b"cn"]), &ber(0x31, &[&name])]);
        message(&[&ber(0x64, &[&name, &ber(0x30, &[&attribute])])])
    };
    let done = |code| message(&[&result(0x65, code)]);
    let is_paged = request.windows(PAGING.len()).any(|part| part == PAGING);
    match request[3] {
        0x60 => return message(&[&result(0x61, 0)]),
        0x63 if is_paged && limit == Limit::NoPaging => return done(ADMIN_LIMIT_EXCEEDED),
        0x63 if text.contains("sAMAccountName") => return [entry("user"), done(0)].concat(),
        0x63 if limit == Limit::Always => return done(SIZE_LIMIT_EXCEEDED),
        0x63 => {}
        _ => return Vec::new(),
    }
    // Only the cookie gets a client past a page, and only the filter past a total limit.
    let first = match limit {
        Limit::PerPage => text.split_once("from").map_or(0, |(_, at)| at.parse().unwrap()),
        _ => text.matches("g0").count(),
    };
    let end = GROUPS.min(first + SIZE_LIMIT);
    let entries = (first..end).flat_map(|number| entry(&format!("g{number:04}")));
    let last = if end == GROUPS {
        done(0)
    } else if limit == Limit::PerPage && is_paged {
        let value = ber(0x30, &[&[2, 1, 0], &ber(4, &[format!("from{end}").as_bytes()])]);
        let control = ber(0x30, &[&ber(4, &[PAGING]), &ber(4, &[&value])]);
        message(&[&result(0x65, 0), &ber(0xa0, &[&control])])
    } else {
        done(SIZE_LIMIT_EXCEEDED)
    };
    entries.chain(last).collect()
}

/// The URL of a server that runs until the process ends.
fn serve(limit: Limit) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("ldap://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            while let Some(request) = read_message(&mut stream) {
                let _ = stream.write_all(&respond(&request, limit));
            }
        }
    });
    url
}

/// The URL of a server that closes every connection.
fn broken() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("ldap://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    url
}

fn conf(url: &str) -> Configuration {
    let mut conf = Configuration::default();
    conf.set("hadoop.security.group.mapping.ldap.url", url);
    conf
}

fn groups(url: &str) -> Result<Vec<String>, LookupError> {
    Ldap::read(&conf(url)).unwrap().groups_of("alice")
}

#[test]
fn all_groups_are_found_beyond_the_size_limit_of_the_server() {
    let all: Vec<_> = (0..GROUPS).map(|number| format!("g{number:04}")).collect();
    for limit in [Limit::PerPage, Limit::Total, Limit::NoPaging] {
        assert_eq!(groups(&serve(limit)).unwrap(), all, "{limit:?}");
    }
}

#[test]
fn a_failed_search_is_no_outage_while_one_server_is_available() {
    let (up, down) = (serve(Limit::Always), broken());
    for url in [up.clone(), format!("{up},{down}"), format!("{down},{up}")] {
        assert!(matches!(groups(&url), Err(LookupError::User(_))), "{url}");
    }
    assert!(matches!(groups(&down), Err(LookupError::Unavailable(_))));
}

#[test]
fn servers_are_separated_by_commas_or_spaces() {
    let (up, down) = (serve(Limit::PerPage), broken());
    for separator in [",", " ", "\n  "] {
        assert_eq!(groups(&format!("{down}{separator}{up}")).unwrap().len(), GROUPS);
    }
    for url in ["ldap://a b", "ldap://a:389;ldap://b:389", "ldap://", "ldap://a:x", "http://a"] {
        assert!(Ldap::read(&conf(url)).is_err(), "{url}");
    }
    assert!(Ldap::read(&conf("ldap://[::1] ldap://[::1]:389/ ldap://a")).is_ok());
}

#[test]
fn a_server_that_never_responds_is_unavailable() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("ldap://{}", silent.local_addr().unwrap());
    let mut conf = conf(&url);
    conf.set("hadoop.security.group.mapping.ldap.read.timeout.ms", "20");
    let found = Ldap::read(&conf).unwrap().groups_of("alice");
    let Err(LookupError::Unavailable(error)) = found else { panic!("{found:?}") };
    let error = format!("{error:#}");
    assert!(error.starts_with(&url) && error.contains("timeout"), "{error}");
}
