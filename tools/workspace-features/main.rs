//! Does nothing: see the manifest.

fn main() {}
