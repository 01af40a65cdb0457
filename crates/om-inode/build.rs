//! Generates the requests about inodes.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    proto_build::Schemas { names: &["inode"], ..Default::default() }.generate()
}
