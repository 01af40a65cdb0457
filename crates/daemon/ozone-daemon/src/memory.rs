//! How much memory this process may use.

use std::fs::read_to_string;
use std::path::Path;

/// The machine's memory in bytes, or the lowest limit of the process's control groups; `None` without `/proc`.
pub fn limit() -> Option<u64> {
    limit_below(Path::new("/"))
}

fn limit_below(root: &Path) -> Option<u64> {
    let info = read_to_string(root.join("proc/meminfo")).ok()?;
    let total = info.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let total = total.trim_end_matches("kB").trim().parse::<u64>().ok()?.saturating_mul(1024);
    let groups = read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let limits = groups.lines().filter_map(|line| group_limit(&root.join("sys/fs/cgroup"), line));
    limits.chain([total]).min()
}

/// The lowest memory limit of a control group and its ancestors. `line` is `ID:CONTROLLERS:PATH`. A container may see its own group as the
/// root of the mount, which is among the ancestors.
fn group_limit(mount: &Path, line: &str) -> Option<u64> {
    let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
    let (mount, files) = match controllers {
        "" => (mount.to_owned(), &["memory.max", "memory.high"][..]),
        _ if controllers.split(',').any(|it| it == "memory") => {
            (mount.join(controllers), &["memory.limit_in_bytes"][..])
        }
        _ => return None,
    };
    let groups = Path::new(path).ancestors().map(|group| mount.join(group));
    let files = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
    files.filter_map(|file| read_to_string(file).ok()?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in
            [("proc/meminfo", "MemTotal:   4 kB\nMemFree: 1 kB\n")].iter().chain(files)
        {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        limit_below(root.path())
    }

    #[test]
    fn the_lowest_limit_of_the_machine_a_unit_and_its_slice_counts() {
        assert_eq!(limit_with(&[]), Some(4096));
        let unit = [
            ("proc/self/cgroup", "0::/a.slice/om.service\n"),
            ("sys/fs/cgroup/a.slice/om.service/memory.max", "max\n"),
            ("sys/fs/cgroup/a.slice/memory.max", "2000\n"),
        ];
        assert_eq!(limit_with(&unit[..2]), Some(4096));
        assert_eq!(limit_with(&unit), Some(2000));
    }

    #[test]
    fn a_container_has_its_limit_at_the_root_of_the_mount() {
        let second = [("proc/self/cgroup", "0::/\n"), ("sys/fs/cgroup/memory.max", "1000\n")];
        let first = [
            ("proc/self/cgroup", "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1000\n"),
        ];
        assert_eq!([limit_with(&second), limit_with(&first)], [Some(1000); 2]);
    }
}
