//! Ozone Managers that accept connections and never respond.

use std::time::{Duration, Instant};

use tokio::net::TcpListener;

use super::*;

fn starting_at_om1(conf: &Configuration) -> OzoneClient {
    let mut clients =
        std::iter::repeat_with(|| OzoneClient::new(conf, &OmAddress::Configured).unwrap());
    clients.find(|client| client.om().targets()[0].node == "om1").unwrap()
}

#[tokio::test]
async fn a_silent_follower_delays_only_the_first_read() {
    let (_, leader) = om(|_, _| Ok(volume_answer("vol1"))).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut conf = configuration(&[&leader, &leader]);
    conf.set("ozone.om.address.svc.om1", silent.local_addr().unwrap().to_string());
    conf.set("ozone.client.follower.read.enabled", "true");
    let client = starting_at_om1(&conf);
    client.volume("vol1").await.unwrap();
    let mut fastest = Duration::MAX;
    for user in 0..10 {
        let began = Instant::now();
        client.for_simple_user(&format!("user{user}")).volume("vol1").await.unwrap();
        fastest = fastest.min(began.elapsed());
    }
    assert!(fastest < Duration::from_millis(150), "{fastest:?}");
}

#[tokio::test]
async fn a_call_that_is_repeated_while_another_member_is_silent_is_marked_as_a_retry() {
    let (leader, server) = om(|_, nth| {
        if nth > 1 {
            return Ok(volume_answer("vol1"));
        }
        // The search begins meanwhile, and then waits for the silent member.
        std::thread::sleep(4 * hdds_client::leader_search::DELAY);
        Err(RpcError::new(NOT_READY, "not yet"))
    })
    .await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut conf = configuration(&[&server, &server]);
    conf.set("ozone.om.address.svc.om2", silent.local_addr().unwrap().to_string());
    starting_at_om1(&conf).volume("vol1").await.unwrap();
    let retries = Vec::from_iter(leader.calls.lock().iter().map(|(call, _)| call.retry_count));
    assert_eq!(retries, [0, 1]);
}
