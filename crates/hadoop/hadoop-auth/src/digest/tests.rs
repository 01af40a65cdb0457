use proptest::prelude::*;

use super::*;

#[test]
fn the_example_of_the_rfc_comes_out() {
    let exchange = Exchange {
        user: "chris".to_owned(),
        has_authzid: false,
        realm: "elwood.innosoft.com".to_owned(),
        nonce: "OA6MG9tEQGm2hh".to_owned(),
        cnonce: "OA6MHXh6VqTrRk".to_owned(),
        uri: "imap/elwood.innosoft.com".to_owned(),
        protection: Protection::Authentication,
    };
    let secret = exchange.secret("secret");
    assert_eq!(exchange.proof(&secret, CLIENT_METHOD), "d388dad90d4bbd760a152321f2143af7");
    assert_eq!(exchange.proof(&secret, ""), "ea40f60335c427b5527b84dbabcdfffd");
}

fn meet(offered: &[Protection], wanted: &[Protection]) -> (Option<Seal>, Option<Seal>) {
    let server = DigestServer::new(offered.to_vec());
    let (client, response) =
        DigestClient::new(&server.challenge(), "YWxpY2U=", "cGFzcw==", wanted).unwrap();
    assert_eq!(DigestServer::user(&response).unwrap(), "YWxpY2U=");
    let Accepted { answer, seal } = server.accept(&response, "cGFzcw==").unwrap();
    (client.finish(&answer).unwrap(), seal)
}

#[test]
fn only_a_client_that_knows_the_password_is_authenticated() {
    let (client, server) = meet(&Protection::ALL, &[Protection::Authentication]);
    assert!(client.is_none() && server.is_none());

    let server = DigestServer::new(vec![Protection::Authentication]);
    let wanted = [Protection::Authentication];
    let (client, response) = DigestClient::new(&server.challenge(), "u", "wrong", &wanted).unwrap();
    let error = server.accept(&response, "right").unwrap_err().to_string();
    assert_eq!(error, "DIGEST-MD5: digest response format violation. Mismatched response.");
    assert!(client.finish(b"rspauth=00").is_err());

    let other = DigestServer::new(vec![Protection::Authentication]);
    assert!(other.accept(&response, "wrong").unwrap_err().to_string().contains("Mismatched nonce"));
    let private = [Protection::Privacy];
    let server = DigestServer::new(vec![Protection::Authentication]);
    assert!(DigestClient::new(&server.challenge(), "u", "p", &private).is_err());
}

#[test]
fn a_changed_repeated_or_missing_token_is_noticed() {
    for protection in [Protection::Integrity, Protection::Privacy] {
        let (client, server) = meet(&[protection], &[protection]);
        let (mut client, mut server) = (client.unwrap(), server.unwrap());
        let first = client.wrap(b"one").unwrap();
        let second = client.wrap(b"two").unwrap();
        assert!(server.unwrap(&second).is_err(), "the first is missing");
        assert_eq!(server.unwrap(&first).unwrap(), b"one");
        assert!(server.unwrap(&first).is_err(), "a second time");
        let mut changed = second.clone();
        changed[0] ^= 1;
        assert!(server.unwrap(&changed).is_err());
        assert!(server.unwrap(&[]).is_err());
    }
}

proptest! {
    #[test]
    fn bytes_travel_in_both_directions(
        messages in prop::collection::vec((any::<bool>(), prop::collection::vec(any::<u8>(), 0..100)), 0..20),
        private: bool,
    ) {
        let protection = if private { Protection::Privacy } else { Protection::Integrity };
        let (client, server) = meet(&Protection::ALL, &[protection]);
        let (mut client, mut server) = (client.unwrap(), server.unwrap());
        for (up, message) in messages {
            let (from, to) = if up { (&mut client, &mut server) } else { (&mut server, &mut client) };
            let token = from.wrap(&message).unwrap();
            prop_assert_eq!(to.unwrap(&token).unwrap(), message);
        }
    }

    #[test]
    fn nothing_that_comes_makes_it_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), text in ".*") {
        for message in [&bytes[..], text.as_bytes()] {
            let _ = DigestServer::user(message);
            let _ = DigestServer::new(Protection::ALL.to_vec()).accept(message, "p");
            let _ = DigestClient::new(message, "u", "p", &Protection::ALL);
        }
        let (client, _) = meet(&Protection::ALL, &[Protection::Privacy]);
        let _ = client.unwrap().unwrap(&bytes);
    }
}
