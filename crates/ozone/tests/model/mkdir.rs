//! `ozone fs -mkdir -p` on existing directories. The model itself calls the file system, not this command.

use std::process::{Command, Output};

use hadoop_auth::keys::KEY_FILE;
use http::Method;

use crate::cluster::{Cluster, Session};
use crate::step::{Caller, Layout, Run, User};

async fn ozone(session: &Session<'_>, user: User, words: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ozone"));
    command.env("OZONE_CONF_DIR", session.cluster.local.directory().join("conf"));
    command.arg(format!("-D{KEY_FILE}={}", session.account(user).key_file.display()));
    command.args(words.split(' '));
    tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn mkdir_p_makes_a_directory_explicit_and_succeeds_without_write_access() {
    let cluster = Cluster::start().await.unwrap();
    let run = Run::new(Layout::FileSystemOptimized);
    let session = Session::open(&cluster, &run).await.unwrap();
    let (bucket, bob) = (session.path(Caller::OWNER, ""), &session.account(User::Bob).name);
    let grant = format!("sh bucket addacl -a user:{bob}:rl,user:{bob}:rl[DEFAULT] {bucket}");
    let output = ozone(&session, User::Alice, &grant).await;
    assert!(output.status.success(), "{output:?}");
    let output = ozone(&session, User::Bob, &format!("fs -mkdir -p {bucket}/new")).await;
    assert!(!output.status.success(), "Bob may only read");

    for (user, is_kept) in [(User::Bob, false), (User::Alice, true)] {
        session.s3(Caller::OWNER, Method::PUT, "dir/object").expect().await.unwrap();
        let output =
            ozone(&session, user, &format!("fs -mkdir -p /s3v {bucket} {bucket}/dir")).await;
        assert!(output.status.success(), "{user:?}: {output:?}");
        assert!(output.stdout.is_empty() && output.stderr.is_empty(), "{user:?}: {output:?}");
        session.s3(Caller::OWNER, Method::DELETE, "dir/object").expect().await.unwrap();
        let output = ozone(&session, User::Alice, &format!("fs -test -d {bucket}/dir")).await;
        assert_eq!(output.status.success(), is_kept, "{user:?}: {output:?}");
    }
}
