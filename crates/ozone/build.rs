//! Finds the commit for `ozone version`. Only this crate knows it, so a new commit recompiles no other.

use std::path::Path;
use std::process::Command;

/// The environment variable that names the commit in a build from a source archive.
const VARIABLE: &str = "OZONIDE_COMMIT";
const DIGITS: usize = 12;
/// The root of the workspace, relative to the directory in which Cargo runs this script.
const ROOT: &str = "../..";

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let named = std::env::var(VARIABLE).ok().filter(|commit| !commit.is_empty());
    let commit = named.or_else(checked_out).unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=BUILT_FROM_COMMIT={commit:.DIGITS$}");
}

fn checked_out() -> Option<String> {
    // Without this check, git would report the commit of an enclosing repository into which the sources were unpacked.
    if !Path::new(ROOT).join(".git").exists() {
        return None;
    }
    // A branch has no file while it is packed, or with reftables. The next commit then changes `logs/HEAD` or `reftable`.
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in branch.as_deref().into_iter().chain(["HEAD", "logs/HEAD", "reftable"]) {
        let path = Path::new(ROOT).join(git(&["rev-parse", "--git-path", name])?);
        // Cargo treats a missing file as changed, and would run this script for every build.
        if path.exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    git(&["rev-parse", "--verify", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(ROOT).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
