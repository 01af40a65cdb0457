//! Generates the protobuf type for the location of a packed block.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    proto_build::Schemas { names: &["packs"], ..Default::default() }.generate()
}
