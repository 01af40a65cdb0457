//! Generates the messages of `inode.proto`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=inode.proto");
    Ok(prost_build::Config::new().compile_fds(protox::compile(["inode.proto"], ["."])?)?)
}
