//! An archive of format 1 stays readable. Never record `format-1.tsv` again; a new format gets a file of its own.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::reached;
use super::service::Service;
use crate::BlockRef;

/// The local id, label and contents of each block, with the key "a".
const BLOCKS: &str = include_str!("format-1.tsv");

#[tokio::test(start_paused = true)]
async fn an_archive_of_format_1_is_restored() {
    let service = Service::new(0, Duration::ZERO);
    for line in BLOCKS.lines() {
        let [local, label, data] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let id = BlockRef { container: 1, local: local.parse().unwrap() };
        service
            .cluster
            .lock()
            .blocks
            .insert(id, (label.to_owned(), STANDARD.decode(data).unwrap()));
    }
    assert_eq!(reached(&service).await, 100);
}
