//! Generates the stored messages of the archive.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    proto_build::Schemas {
        names: &["archive"],
        shared_bytes: &["archive.File", "archive.Frame", "archive.Row"],
        ord: &["archive.BlockRef", "archive.Extent"],
        ..Default::default()
    }
    .generate()
}
