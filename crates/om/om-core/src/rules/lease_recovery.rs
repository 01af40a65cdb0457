//! The blocks with which a lease recovery closes a file: those of the visible key, and one more if it continues them without a gap.
//!
//! Java's client assumes that the open key lists exactly these blocks. If it lists others, the client repeats a block, skips one, or does not
//! measure the last synced one. So the client is shown only these blocks, and the leader corrects its commit.

use om_proto::open_file::{self, Holder};
use om_proto::{KeyArgs, KeyInfo, KeyLocation};
use rustc_hash::FxHashSet;

use crate::rows::key::{self, block_of};
use crate::rules::lease;

/// The last block of the visible key as the open key lists it, and the block that may continue it. As in Java Ozone, none continues an
/// empty file.
fn boundary<'k>(visible: &KeyInfo, open: &'k KeyInfo) -> [Option<&'k KeyLocation>; 2] {
    let mut allocated = open.latest_blocks().iter();
    let last = visible
        .latest_blocks()
        .last()
        .and_then(|last| allocated.find(|it| block_of(it) == block_of(last)));
    let marked = open_file::discontinuity(open);
    let is_broken = allocated.clone().any(|it| Some(block_of(it).1) == marked);
    // No byte of a block group is acknowledged before it is reported.
    let is_broken = is_broken || open.ec_replication_config.is_some();
    let may_continue =
        |next: &&KeyLocation| last.is_some_and(|last| !begins_append(visible, open, [last, *next]));
    [last, allocated.next().filter(|_| !is_broken).filter(may_continue)]
}

/// Whether `next` may be the first block of a write that has reported nothing, such as a WebHDFS request, whose data must appear whole
/// or not at all. A writer reports a block before it acknowledges any byte of it, so nothing that was promised is lost with it.
fn begins_append(visible: &KeyInfo, open: &KeyInfo, [listed, next]: [&KeyLocation; 2]) -> bool {
    // A block that Ozone's own writer has filled looks closed too, but is continued as in Java Ozone. It differs from an inherited block in that
    // it is listed as it was allocated.
    let is_inherited =
        listed.length != next.length || listed.block_id.block_commit_sequence_id() > 0;
    visible.latest_blocks().last().is_some_and(|last| lease::is_closed(open, last))
        && (is_inherited || Holder::of(open).is_some())
}

/// Removes the blocks that a recovery must not use from the copy of an open key that its client gets.
pub(crate) fn hide_other_blocks(visible: &KeyInfo, open: &mut KeyInfo) {
    if open.ec_replication_config.is_some() {
        return open.key_location_list.clone_from(&visible.key_location_list);
    }
    let [_, next] = boundary(visible, open);
    let shown: FxHashSet<_> = visible.latest_blocks().iter().chain(next).map(block_of).collect();
    for list in &mut open.key_location_list {
        list.key_locations.retain(|block| shown.contains(&block_of(block)));
    }
}

/// Removes from the commit of a recovery the bytes that it adds to a closed block, and the blocks that it adds after a block that is not full.
pub(crate) fn correct_commit(visible: &KeyInfo, open: &KeyInfo, args: &mut KeyArgs) {
    let (synced, blocks) = (visible.latest_blocks(), &mut args.key_locations);
    // The commit of a recovery that began with another file is rejected later.
    let Some(last) = synced.last() else { return };
    if !blocks.iter().take(synced.len()).map(block_of).eq(synced.iter().map(block_of)) {
        return;
    }
    let reported = &mut blocks[synced.len() - 1];
    if lease::is_closed(open, last) {
        reported.clone_from(last);
    }
    let [listed, next] = boundary(visible, open);
    let continues = listed.is_some_and(|it| it.length <= reported.length)
        && next.map(block_of) == blocks.get(synced.len()).map(block_of);
    blocks.truncate(synced.len() + usize::from(continues));
    args.data_size = Some(key::length_of(blocks));
}
