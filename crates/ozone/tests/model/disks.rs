//! The steps of a run, aimed at the keys of a block volume that is in use. Whatever they return, the disk must stay whole.

use std::sync::Arc;

use anyhow::{Context, ensure};
use block_volume::{BucketStore, Disks, OpenOptions, Store};
use bytes::Bytes;

use crate::generate;
use crate::model::Model;
use crate::session::{Session, Testbed, VOLUME};
use crate::step::{DIRECTORIES, FILES, Operation, Properties, Run};

const SECTOR: usize = 512;

/// Replaces the names in a step by those of the disk's keys. Returns false for a step that depends on the model's state.
fn aim(operation: &mut Operation, names: &[&'static str]) -> bool {
    use Operation::*;
    let rename = |name: &mut &'static str| {
        *name = FILES
            .iter()
            .chain(&DIRECTORIES)
            .zip(names)
            .find(|(own, _)| *own == name)
            .map_or(*name, |(_, new)| *new);
    };
    match operation {
        Copy { from, version: None, to, .. }
        | Rename(from, to)
        | Replace(from, to)
        | RenameDirectory(from, to) => {
            [from, to].into_iter().for_each(rename);
        }
        Put(name, ..)
        | Delete(name)
        | DeleteRecursively(name)
        | MakeDirectory(name)
        | Rewrite(name)
        | SetTimes(name)
        | SetTagged(name, _)
        | SetPublic(name, _)
        | AddKeyAcl(name, ..)
        | RestoreSnapshot(_, Some(name))
        | Expire { prefix: name, .. } => rename(name),
        BeginUpload(name, _, properties) => {
            rename(name);
            *properties = Properties::default();
        }
        DeleteObjects(entries) => entries.iter_mut().for_each(|(name, version)| {
            rename(name);
            *version = None;
        }),
        SetBucketRights(_)
        | SetVersioning(_)
        | CreateSnapshot(_)
        | DeleteSnapshot(_)
        | RestoreSnapshot(..)
        | Convert { .. } => {}
        _ => return false,
    }
    true
}

async fn run(cluster: &Testbed, seed: u64) -> anyhow::Result<()> {
    let run = Run { has_object_lock: false, user_policies: Vec::new(), ..generate::run(seed) };
    let (mut session, model) = (Session::open(cluster, &run).await?, Model::new(&run));
    let owner = session.account(crate::step::User::Alice).fs.client().clone();
    let store = Arc::new(BucketStore::open(owner, VOLUME, &session.link).await?);
    let (disks, name) = (Disks::new(store.clone()), "vm".parse()?);
    disks.create("vm", 1 << 30).await?;
    let volume = disks.find(&name).await?;
    let home = format!(".disks/vm/{}/", volume.id());
    let (disk, mut expected) = (volume.open(OpenOptions::default()).await?, vec![1; SECTOR]);
    disk.write(0, expected.clone().into()).await?;
    disk.flush().await?;
    disks.snapshot("vm", "first").await?;
    let log =
        store.list(&format!("{home}log/"), "").await?.keys.pop().context("the log is empty")?.0;
    let key = |child: &str| &*format!("{home}{child}").leak();
    let files = [
        "a",
        ".disks/vm/header",
        key("writer"),
        key(&format!("log/{log}")),
        key("log/0000000000000018"),
        key("checkpoints/0000000000000000"),
        key("snapshots/first"),
    ];
    let names = [&files[..], &["a/", ".disks/", key("log/"), ".disks/vm/"]].concat();

    for mut step in run.steps {
        if !aim(&mut step.operation, &names) {
            continue;
        }
        let outcomes = Box::pin(session.execute(&step, &model)).await?;
        if let (Operation::BeginUpload(name, ..), [Ok(())]) = (&step.operation, &outcomes[..]) {
            let (id, parts) = &session.uploads[name];
            session
                .s3(step.caller, http::Method::POST, name)
                .query("uploadId", id)
                .body(parts.clone())
                .send()
                .await?;
        }
        let data = Bytes::from(vec![step.variation as u8; SECTOR]);
        let checked = async {
            disk.write(expected.len() as u64, data.clone()).await?;
            disk.flush().await?;
            expected.extend(data);
            let reader = disks.find(&name).await?.open(OpenOptions::default()).await?;
            ensure!(
                reader.read(0, expected.len() as u32).await? == expected,
                "the disk has other bytes"
            );
            ensure!(
                disks.check("vm").await?.is_empty()
                    && disks.snapshot_names("vm").await? == ["first"],
                "the disk lacks keys"
            );
            Ok(())
        };
        Box::pin(checked).await.with_context(|| format!("after {step:?} returned {outcomes:?}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_api_corrupts_a_block_volume_in_use() {
    let cluster = Testbed::start().await.unwrap();
    for seed in seeded::seeds(0..9) {
        Box::pin(run(&cluster, seed))
            .await
            .unwrap_or_else(|error| panic!("SEEDS={seed}: {error:#}"));
    }
}
