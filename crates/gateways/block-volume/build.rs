//! Generates the protobuf messages that a disk stores in its keys and in its journal.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    proto_build::Schemas {
        names: &["block_volume"],
        boxed: &["block_volume.Record.content"],
        eq: &["block_volume.Checkpoint", "block_volume.Pin", "block_volume.Record"],
        non_exhaustive: &["block_volume.JournalOwner"],
        ..Default::default()
    }
    .generate()
}
