//! `ozone fs -mkdir -p` on existing directories. The model itself calls the file system, not this command.

use http::Method;

use crate::harness::Outcome;
use crate::session::{Session, Testbed};
use crate::step::{Caller, Layout, Run, User};

async fn ozone(session: &Session<'_>, user: User, words: &str) -> Outcome {
    session.ozone(user, &words.split(' ').collect::<Vec<_>>()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mkdir_p_makes_a_directory_explicit_and_succeeds_without_write_access() {
    let cluster = Testbed::start().await.unwrap();
    let run = Run::new(Layout::FileSystemOptimized);
    let session = Session::open(&cluster, &run).await.unwrap();
    let (bucket, bob) = (session.path(Caller::OWNER, ""), &session.account(User::Bob).name);
    let grant = format!("sh bucket addacl -a user:{bob}:rl,user:{bob}:rl[DEFAULT] {bucket}");
    let output = ozone(&session, User::Alice, &grant).await;
    assert!(output.is_ok(), "{output:?}");
    let output = ozone(&session, User::Bob, &format!("fs -mkdir -p {bucket}/new")).await;
    assert!(!output.is_ok(), "Bob may only read");

    for (user, is_kept) in [(User::Bob, false), (User::Alice, true)] {
        session.s3(Caller::OWNER, Method::PUT, "dir/object").expect().await.unwrap();
        let output =
            ozone(&session, user, &format!("fs -mkdir -p /s3v {bucket} {bucket}/dir")).await;
        assert!(output.is_ok(), "{user:?}: {output:?}");
        assert!(output.text().is_empty(), "{user:?}: {output:?}");
        session.s3(Caller::OWNER, Method::DELETE, "dir/object").expect().await.unwrap();
        let output = ozone(&session, User::Alice, &format!("fs -test -d {bucket}/dir")).await;
        assert_eq!(output.is_ok(), is_kept, "{user:?}: {output:?}");
    }
}
