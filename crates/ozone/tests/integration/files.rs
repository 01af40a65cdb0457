//! Commands on files of this machine: what they leave when they are stopped, and trees with odd links and names.
//! No cluster is needed: `ozone fs` copies local files as those of a cluster.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::harness::{OZONE, Outcome, wait_until};

fn fs_command(directory: &Path, words: &[&str]) -> Command {
    // Who runs the tests in the background may have signals ignored.
    let mut command = Command::new("env");
    command.args(["--default-signal=INT,TERM", OZONE]);
    command.arg("fs").args(words).current_dir(directory).env_remove("OZONE_CONF_DIR");
    command
}

fn run(directory: &Path, words: &[&str]) -> Outcome {
    Outcome::of(&mut fs_command(directory, words))
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

fn end(child: &mut Child, signal: &str) {
    let sent = Command::new("kill").args([signal, &child.id().to_string()]).status().unwrap();
    assert!(sent.success());
}

#[test]
fn an_interrupted_copy_keeps_the_target_and_removes_its_temporary_file() {
    for (signal, code) in [("-INT", 130), ("-TERM", 143)] {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        fs::create_dir(at("to")).unwrap();
        fs::write(at("to/mine"), "precious").unwrap();
        assert!(Command::new("mkfifo").arg(at("endless")).status().unwrap().success());
        let words = ["-get", "-f", "file:endless", "to/mine"];
        let words = words
            .map(|word| word.replace("file:", &format!("file://{}/", directory.path().display())));
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let mut child = fs_command(directory.path(), &words).spawn().unwrap();
        // Opened for writing and never closed: the copy has begun and cannot end.
        let writer = fs::OpenOptions::new().write(true).open(at("endless")).unwrap();
        wait_until("the copy begins", || at("to/mine._COPYING_").exists());
        end(&mut child, signal);
        assert_eq!(child.wait().unwrap().code(), Some(code), "{signal}");
        assert_eq!(fs::read(at("to/mine")).unwrap(), b"precious");
        assert_eq!(names(&at("to")), ["mine"]);
        drop(writer);
    }
}

#[test]
fn a_symlink_loop_is_reported_and_the_rest_is_copied() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    fs::create_dir_all(at("tree/sub/deep")).unwrap();
    fs::create_dir(at("beside")).unwrap();
    fs::write(at("tree/sub/deep/file"), "1").unwrap();
    fs::write(at("beside/other"), "2").unwrap();
    symlink("..", at("tree/sub/up")).unwrap();
    symlink("../..", at("tree/sub/out")).unwrap();
    symlink("itself", at("tree/itself")).unwrap();
    // Leads elsewhere: followed, as Hadoop does.
    symlink("../beside", at("tree/fine")).unwrap();
    let Outcome { code, err: stderr, .. } = run(
        directory.path(),
        &["-put", "tree", &format!("file://{}/copy", directory.path().display())],
    );
    assert_eq!(code, 1, "{stderr}");
    for link in ["tree/sub/up", "tree/sub/out", "tree/itself"] {
        assert!(stderr.lines().any(|line| line.contains(link)), "{link}: {stderr}");
    }
    assert_eq!(stderr.lines().count(), 3, "{stderr}");
    assert_eq!(names(&at("copy")), ["fine", "sub"]);
    assert_eq!(names(&at("copy/sub")), ["deep"]);
    assert_eq!(fs::read(at("copy/fine/other")).unwrap(), b"2");
}

#[test]
fn trees_as_deep_as_paths_can_be_are_walked() {
    const LEVELS: usize = 1900;
    let directory = tempfile::tempdir().unwrap();
    let inner = "d/".repeat(LEVELS);
    fs::create_dir_all(directory.path().join("from").join(&inner)).unwrap();
    fs::write(directory.path().join("from").join(&inner).join("f"), "x").unwrap();
    let from = format!("file://{}/from", directory.path().display());
    for words in [vec!["-ls", "-R", "-C", &from], vec!["-find", &from]] {
        let output = run(directory.path(), &words);
        let lines = output.out.lines().count();
        assert!(output.is_ok(), "{words:?}");
        assert!(lines > LEVELS, "{lines} {words:?}");
    }
    assert!(run(directory.path(), &["-get", &from, "to"]).is_ok());
    assert!(directory.path().join("to").join(&inner).join("f").is_file());
    assert!(run(directory.path(), &["-count", &from]).is_ok());
}

#[test]
fn a_file_name_that_is_not_utf8_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("tree")).unwrap();
    for name in [&b"caf\xe9"[..], b"good"] {
        fs::write(directory.path().join("tree").join(OsStr::from_bytes(name)), "x").unwrap();
    }
    let copy = format!("file://{}/copy", directory.path().display());
    let Outcome { code, err: stderr, .. } = run(directory.path(), &["-put", "tree", &copy]);
    assert_eq!(code, 1, "{stderr}");
    assert!(stderr.contains("not valid UTF-8"), "{stderr}");
    assert_eq!(names(&directory.path().join("copy")), ["good"]);
}

#[test]
fn pipes_and_files_without_a_size_are_copied_whole() {
    let directory = tempfile::tempdir().unwrap();
    let copy = format!("file://{}/copy", directory.path().display());
    assert!(run(directory.path(), &["-put", "/proc/self/limits", &copy]).is_ok());
    assert!(fs::metadata(directory.path().join("copy")).unwrap().len() > 100);
}

#[test]
fn a_closed_output_pipe_causes_no_panic() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("big"), vec![b'\n'; 1 << 20]).unwrap();
    let big = format!("file://{}/big", directory.path().display());
    for words in [vec!["-help"], vec!["-cat", &big], vec!["-bogus"], vec!["-cat", "file:///none"]] {
        let mut command = fs_command(directory.path(), &words);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        drop((child.stdout.take(), child.stderr.take()));
        let code = child.wait().unwrap().code();
        assert!(code.is_some_and(|code| code != 101 && code != 134), "{words:?}: {code:?}");
    }
}
