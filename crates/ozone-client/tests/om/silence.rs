//! Ozone Managers that accept connections and never respond.

use std::time::{Duration, Instant};

use tokio::net::TcpListener;

use super::*;

#[tokio::test]
async fn a_silent_follower_delays_only_the_first_read() {
    let (_, leader) = om(|_, _| Ok(volume_answer("vol1"))).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut conf = configuration(&[&leader, &leader]);
    conf.set("ozone.om.address.svc.om1", silent.local_addr().unwrap().to_string());
    conf.set("ozone.client.follower.read.enabled", "true");
    let mut clients =
        std::iter::repeat_with(|| OzoneClient::new(&conf, &OmAddress::Configured).unwrap());
    let client = clients.find(|client| client.om().targets()[0].node == "om1").unwrap();
    client.volume("vol1").await.unwrap();
    let mut fastest = Duration::MAX;
    for user in 0..10 {
        let began = Instant::now();
        client.for_simple_user(&format!("user{user}")).volume("vol1").await.unwrap();
        fastest = fastest.min(began.elapsed());
    }
    assert!(fastest < Duration::from_millis(150), "{fastest:?}");
}
