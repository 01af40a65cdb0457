//! Generates the messages of `hdfs.proto`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=hdfs.proto");
    let files = protox::compile(["hdfs.proto"], ["."])?;
    Ok(prost_build::Config::new().bytes(["."]).disable_comments(["."]).compile_fds(files)?)
}
