//! Shrunk runs that once differed from the model. Seeds would not do: they change with the generator.

use crate::step::{
    Action, Api, BucketAcl, Caller, Content, Encryption, Layout, Operation, Properties, Retention,
    Run, Statement, Step, User,
};

const ALICE: Caller = Caller::OWNER;
const BOB: Caller = Caller { user: Some(User::Bob), ..ALICE };
const DATA: Content = Content { id: 1, len: 100 };

fn run(layout: Layout, calls: Vec<(Caller, Operation)>) -> Run {
    let steps = calls.into_iter().zip(0..).map(|((caller, operation), variation)| Step {
        caller,
        operation,
        variation,
    });
    Run { steps: steps.collect(), ..Run::new(layout) }
}

fn put(name: &'static str) -> Operation {
    Operation::Put(name, DATA, Properties::default())
}

/// Each with what must hold.
pub fn all() -> Vec<(&'static str, Run)> {
    let (files, shell) =
        (Caller { api: Api::FileSystem, ..ALICE }, Caller { api: Api::Shell, ..ALICE });
    let bob_writes = || (ALICE, Operation::SetBucketRights(["rwl", ""]));
    let encrypted = Properties { encryption: Some(Encryption::SseS3), ..Properties::default() };
    let deny = Statement {
        allows: false,
        user: BOB.user,
        as_principal: false,
        actions: vec![Action::PutObject],
        prefix: "",
        names_link: false,
        needs_tag: false,
    };
    let deny_acls =
        Statement { user: ALICE.user, actions: vec![Action::PutObjectAcl], ..deny.clone() };
    let deny_link = Statement { user: ALICE.user, names_link: true, ..deny.clone() };
    let via_link = Caller { via_link: true, ..BOB };
    let copy =
        Operation::Copy { from: "a", version: None, to: "d", properties: Properties::default() };
    let directory = vec![
        (ALICE, put("d/")),
        (ALICE, Operation::SetVersioning(true)),
        (ALICE, Operation::Delete("d/")),
        (files, Operation::MakeDirectory("d/")),
        (ALICE, Operation::Delete("d/")),
    ];
    let policy = vec![
        bob_writes(),
        (via_link, put("a")),
        (ALICE, Operation::SetBucketPolicy(vec![deny])),
        (via_link, put("a")),
    ];
    let upload = vec![
        bob_writes(),
        (ALICE, put("a")),
        (BOB, Operation::BeginUpload("a", Content::default(), encrypted)),
        (BOB, Operation::CompleteUpload("a")),
    ];
    let batch = vec![
        (ALICE, put("d/x")),
        (ALICE, Operation::DeleteObjects(vec![("d/", None), ("d/x", Some(0))])),
    ];
    let same_acl = vec![
        bob_writes(),
        (ALICE, put("a")),
        (shell, Operation::AddKeyAcl("a", User::Bob, "r")),
        (BOB, Operation::SetPublic("a", false)),
    ];
    let public_file = vec![
        (files, put("a")),
        (ALICE, Operation::SetPublic("a", true)),
        (ALICE, Operation::SetBucketPolicy(vec![deny_acls.clone()])),
        (shell, copy),
    ];
    let small_files = ["a", "d/y", "secret/k"].map(|name| (files, put(name))).into();
    let own_key = vec![
        (ALICE, Operation::SetBucketAcl(BucketAcl::Write(User::Bob))),
        (BOB, put("a")),
        bob_writes(),
        (Caller { api: Api::Shell, ..BOB }, put("a")),
    ];
    let shared_directory = vec![
        bob_writes(),
        (ALICE, put("d/y")),
        (BOB, put("d/x")),
        (Caller { api: Api::FileSystem, ..BOB }, Operation::Delete("d/x")),
    ];
    let beside_file =
        vec![bob_writes(), (ALICE, put("a")), (BOB, Operation::DeleteObjects(vec![("a/", None)]))];
    let rewrite =
        vec![(ALICE, put("a")), (Caller { via_link: true, ..shell }, Operation::Rewrite("a"))];
    let rewrite =
        Run { user_policies: vec![deny_link], ..run(Layout::FileSystemOptimized, rewrite) };
    let bypass = vec![
        bob_writes(),
        (ALICE, put("a")),
        (ALICE, Operation::SetRetention("a", Retention::Governance)),
        (shell, Operation::AddKeyAcl("a", User::Bob, "a")),
        (BOB, Operation::DeleteVersion { name: "a", version: 0, bypass: true }),
    ];
    let bypass = Run { has_object_lock: true, ..run(Layout::Legacy, bypass) };
    let noted = Properties { note: Some(1), ..Properties::default() };
    let self_copy = vec![
        bob_writes(),
        (ALICE, put("a")),
        (shell, Operation::AddKeyAcl("a", User::Bob, "r")),
        (ALICE, Operation::Copy { from: "a", version: None, to: "a", properties: noted }),
    ];
    let private_again = vec![
        (ALICE, put("a")),
        (ALICE, Operation::SetPublic("a", false)),
        (ALICE, Operation::SetBucketPolicy(vec![deny_acls])),
        (shell, Operation::Rewrite("a")),
    ];
    let hsync = vec![
        bob_writes(),
        (files, Operation::PutWithHsync("d/x", DATA)),
        (ALICE, Operation::SetVersioning(true)),
        (files, Operation::PutWithHsync("d/x", Content { id: 2, len: 150_000 })),
        (
            Caller { user: BOB.user, ..files },
            Operation::PutWithHsync("a", Content { id: 3, len: 1 }),
        ),
    ];
    let conditional = vec![
        bob_writes(),
        (Caller { api: Api::Shell, ..BOB }, put("a")),
        (shell, Operation::PutIfUnchanged("a", Content { id: 2, ..DATA })),
    ];
    let edited = vec![
        bob_writes(),
        (ALICE, put("d/x")),
        (files, Operation::Concat("d/x", 65_537)),
        (shell, Operation::CreateSnapshot("first")),
        (shell, Operation::AddKeyAcl("d/x", User::Bob, "r")),
        (Caller { api: Api::FileSystem, ..BOB }, Operation::Append("d/x", 1)),
        (files, Operation::OpenMode("d/x")),
        (files, Operation::Truncate("d/x", 3000)),
        (files, Operation::Append("d/x", 100)),
        (files, Operation::Truncate("d/x", 62_700)),
        (shell, Operation::RestoreSnapshot("first", None)),
    ];
    vec![
        ("every API reads what HDFS's calls have edited", run(Layout::FileSystemOptimized, edited)),
        ("a conditional write by another user is an overwrite", run(Layout::Legacy, conditional)),
        ("an hsync and the close make one version", run(Layout::Legacy, hsync.clone())),
        ("every API reads a file up to its hsync", run(Layout::FileSystemOptimized, hsync)),
        ("a rewrite of a private object sets no ACL", run(Layout::ObjectStore, private_again)),
        ("a copy onto itself gets a new Ozone ACL", run(Layout::ObjectStore, self_copy)),
        ("deleting a file takes no right on its siblings", run(Layout::Legacy, shared_directory)),
        ("deleting a/ takes no right on the file a", run(Layout::FileSystemOptimized, beside_file)),
        ("a Deny that names a link holds for a rewrite", rewrite),
        ("no Ozone ACL lets a user bypass governance retention", bypass),
        ("the owner of a key overwrites it, whatever its ACL", run(Layout::Legacy, own_key)),
        ("each of many small files gets its directory", run(Layout::Legacy, small_files)),
        ("a new directory replaces no older version null", run(Layout::Legacy, directory)),
        ("a new bucket policy holds at once through a link", run(Layout::ObjectStore, policy)),
        (
            "an upload can replace a key that its writer cannot read",
            run(Layout::ObjectStore, upload),
        ),
        (
            "a batch deletes a directory that its versions leave empty",
            run(Layout::FileSystemOptimized, batch),
        ),
        ("an unchanged ACL takes the right to change it", run(Layout::ObjectStore, same_acl)),
        ("a copy of a public file is private, and sets no ACL", run(Layout::Legacy, public_file)),
    ]
}
