//! The client's name in a Kerberos ticket, by component.
//!
//! The `krb5` crate joins the components with `/` and escapes nothing, so the one component `om/host` looks like two. The
//! ticket that it accepted is therefore decrypted again here (RFC 4120, sections 5.3 and 5.5.1).

use krb5::{KerberosContext, Key, Keytab};
use x509_parser::asn1_rs::{Any, Class, FromBer};

use crate::AuthError;

/// The token id of an AP-REQ (RFC 4121, section 4.1), and the tag that follows it.
const AP_REQ: [u8; 3] = [0x01, 0x00, 0x6e];
/// Maximum number of positions in a token that are tried as the start of its AP-REQ.
const CANDIDATES_MAX: usize = 4;
/// The key usage of a ticket.
const TICKET_USAGE: u32 = 2;

/// The client of `context`, which resulted from `token`, with or without SPNEGO around it.
///
/// # Errors
/// The name does not have one or two components, or one of them or the realm is empty or contains `/` or `@`.
pub(crate) fn client(
    context: &KerberosContext,
    token: &[u8],
    keytab: &Keytab,
) -> Result<String, AuthError> {
    let components = accepted(context, token, keytab)
        .and_then(|ticket| components(&ticket))
        .ok_or_else(|| AuthError::new("failed to decode the client name of the ticket"))?;
    let is_plain = |part: &str| !part.is_empty() && !part.contains(['/', '@']);
    if matches!(components.len(), 1 | 2)
        && components.iter().all(|part| is_plain(part))
        && is_plain(&context.client_realm)
    {
        return Ok(format!("{}@{}", components.join("/"), context.client_realm));
    }
    let realm = &context.client_realm;
    Err(AuthError::new(format!("Malformed Kerberos name: {components:?} in realm {realm:?}")))
}

/// When the ticket of `context` ends, in milliseconds since 1970.
pub(crate) fn end_ms(context: &KerberosContext, token: &[u8], keytab: &Keytab) -> Option<u64> {
    let ticket = accepted(context, token, keytab)?;
    let text = str::from_utf8(content(field(content(&ticket)?, 7)?)?).ok()?;
    chrono::NaiveDateTime::parse_from_str(text, "%Y%m%d%H%M%SZ")
        .ok()?
        .and_utc()
        .timestamp_millis()
        .try_into()
        .ok()
}

/// The decrypted ticket of `context`.
fn accepted(context: &KerberosContext, token: &[u8], keytab: &Keytab) -> Option<Vec<u8>> {
    let starts = token.windows(AP_REQ.len()).enumerate().filter(|(_, bytes)| *bytes == AP_REQ);
    starts
        .take(CANDIDATES_MAX)
        .find_map(|(at, _)| decrypted(&token[at + 2..], keytab, &context.session_key))
}

/// `None` unless `request` is an AP-REQ whose ticket has this session key.
fn decrypted(request: &[u8], keytab: &Keytab, session_key: &[u8]) -> Option<Vec<u8>> {
    let ticket = field(content(request)?, 3)?;
    let encrypted = field(content(ticket)?, 3)?;
    let cipher = content(field(encrypted, 2)?)?;
    let plain = keytab.keys().iter().find_map(|service| {
        let key = Key::new(service.enctype.etype(), service.key.clone()).ok()?;
        key.decrypt(TICKET_USAGE, cipher).ok()
    })?;
    (content(field(field(content(&plain)?, 1)?, 1)?)? == session_key).then_some(plain)
}

/// The components of the client name.
fn components(ticket: &[u8]) -> Option<Vec<String>> {
    let names = elements(content(field(field(content(ticket)?, 3)?, 1)?)?);
    names.map(|name| String::from_utf8(name.data.to_vec()).ok()).collect()
}

/// Returns the content bytes of the first ASN.1 element in `encoded`.
fn content(encoded: &[u8]) -> Option<&[u8]> {
    Some(elements(encoded).next()?.data)
}

/// The element in the field `[number]` of a sequence.
fn field(sequence: &[u8], number: u32) -> Option<&[u8]> {
    let is_wanted = |it: &Any<'_>| it.class() == Class::ContextSpecific && it.tag().0 == number;
    Some(elements(content(sequence)?).find(is_wanted)?.data)
}

fn elements(mut rest: &[u8]) -> impl Iterator<Item = Any<'_>> {
    std::iter::from_fn(move || {
        let (after, element) = Any::from_ber(rest).ok()?;
        rest = after;
        Some(element)
    })
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use krb5::{EncType, ServiceKey};

    use super::*;
    use crate::Acceptor;

    const AES_128: u8 = 17;
    const SERVICE_KEY: [u8; 16] = [1; 16];

    fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
        let content = parts.concat();
        let length = match u16::try_from(content.len()).unwrap().to_be_bytes() {
            [0, low @ ..0x80] => vec![low],
            [0, low] => vec![0x81, low],
            [high, low] => vec![0x82, high, low],
        };
        [vec![tag], length, content].concat()
    }

    fn sequence(fields: &[(u8, Vec<u8>)]) -> Vec<u8> {
        let fields = fields.iter().flat_map(|(number, value)| der(0xa0 | number, &[value]));
        der(0x30, &[&fields.collect::<Vec<_>>()])
    }

    fn number(value: u8) -> Vec<u8> {
        der(2, &[&[value]])
    }

    fn text(value: &str) -> Vec<u8> {
        der(0x1b, &[value.as_bytes()])
    }

    fn name(components: &[&str]) -> Vec<u8> {
        let components: Vec<u8> = components.iter().flat_map(|it| text(it)).collect();
        sequence(&[(0, number(1)), (1, der(0x30, &[&components]))])
    }

    fn time(from_now: i64) -> Vec<u8> {
        let now = x509_parser::time::ASN1Time::now().timestamp();
        let at = x509_parser::time::ASN1Time::from_timestamp(now + from_now).unwrap().to_datetime();
        let date = format!("{}{:02}{:02}", at.year(), u8::from(at.month()), at.day());
        let clock = format!("{:02}{:02}{:02}Z", at.hour(), at.minute(), at.second());
        der(0x18, &[date.as_bytes(), clock.as_bytes()])
    }

    fn encrypted(key: &[u8], usage: u32, plain: &[u8]) -> Vec<u8> {
        let cipher = Key::new(AES_128.into(), key.to_vec()).unwrap().encrypt(usage, plain).unwrap();
        sequence(&[(0, number(AES_128)), (2, der(4, &[&cipher]))])
    }

    /// A GSS-API token with a ticket for `HTTP/host@R`, as a KDC would issue it to this client.
    fn token(client: &[&str], realm: &str) -> Vec<u8> {
        let (session_key, no_flags) = (rand::random::<[u8; 16]>(), der(3, &[&[0; 5]]));
        let part = sequence(&[
            (0, no_flags.clone()),
            (1, sequence(&[(0, number(AES_128)), (1, der(4, &[&session_key]))])),
            (2, text(realm)),
            (3, name(client)),
            (4, sequence(&[(0, number(1)), (1, der(4, &[]))])),
            (5, time(-60)),
            (7, time(3600)),
        ]);
        let part = encrypted(&SERVICE_KEY, TICKET_USAGE, &der(0x63, &[&part]));
        let ticket =
            sequence(&[(0, number(5)), (1, text("R")), (2, name(&["HTTP", "host"])), (3, part)]);
        let authenticator = sequence(&[
            (0, number(5)),
            (1, text(realm)),
            (2, name(client)),
            (4, number(0)),
            (5, time(0)),
        ]);
        let request = sequence(&[
            (0, number(5)),
            (1, number(14)),
            (2, no_flags),
            (3, der(0x61, &[&ticket])),
            (4, encrypted(&session_key, 11, &der(0x62, &[&authenticator]))),
        ]);
        let mechanism = der(6, &[&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2]]);
        der(0x60, &[&mechanism, &[1, 0], &der(0x6e, &[&request])])
    }

    #[test]
    fn a_client_name_has_one_or_two_components_without_separators() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let kind = EncType::from_i32(AES_128.into()).unwrap();
        let key = ServiceKey::new("HTTP/host", "R", 1, kind, SERVICE_KEY);
        std::fs::write(&file, Keytab::from_keys(vec![key]).to_bytes()).unwrap();
        let acceptor = Acceptor::open("HTTP/host@R", file.path()).unwrap();
        let accept = |client: &[&str], realm| {
            let of_rpc = acceptor.accept(&token(client, realm)).map(|it| it.0.client_principal);
            let of_http = acceptor.negotiate(&STANDARD.encode(token(client, realm)));
            [of_rpc, of_http.map(|it| it.principal)]
                .map(|outcome| outcome.map_err(|error| error.to_string()))
        };
        assert_eq!(accept(&["admin"], "R").map(Result::unwrap), ["admin@R"; 2]);
        assert_eq!(accept(&["om", "host"], "S").map(Result::unwrap), ["om/host@S"; 2]);
        let end = acceptor.negotiate(&STANDARD.encode(token(&["admin"], "R"))).unwrap().expires_ms;
        let left =
            end.unwrap().cast_signed() / 1000 - x509_parser::time::ASN1Time::now().timestamp();
        assert!((3000..=3600).contains(&left), "{left}");
        for (client, realm) in [
            (&["admin@partner.example"][..], "R"),
            (&["om/host"], "R"),
            (&["admin", "a", "b"], "R"),
            (&["admin", "a@b"], "R"),
            (&["admin", ""], "R"),
            (&["admin"], "S@R"),
        ] {
            for error in accept(client, realm).map(Result::unwrap_err) {
                assert!(error.contains("Malformed Kerberos name"), "{client:?}: {error}");
            }
        }
    }
}
