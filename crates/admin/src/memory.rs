//! How much memory this process may use: the machine's, or less where a control group says so.
//!
//! `/proc/self/cgroup` names the process's group in each hierarchy, and `/proc/self/mountinfo` says
//! where, and from which group downward, the hierarchy is mounted (cgroups(7)). A group is bound by
//! the limits of all groups above it, so the lowest limit on the way up counts.

use std::fs;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    pub bytes: u64,
    /// The file that states it.
    pub source: PathBuf,
}

/// The lowest limit that the files under `root`, normally `/`, state. `None` if there is none.
pub fn memory_limit(root: &Path) -> Option<MemoryLimit> {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    let (groups, mounts) = (read("proc/self/cgroup"), read("proc/self/mountinfo"));
    let of_groups = mounts.lines().filter_map(|mount| limits_in(root, mount, &groups)).flatten();
    let machine = figure(&read("proc/meminfo"), "MemTotal:").map(|kilobytes| MemoryLimit {
        bytes: kilobytes.saturating_mul(1024),
        source: root.join("proc/meminfo"),
    });
    machine.into_iter().chain(of_groups).min_by_key(|limit| limit.bytes)
}

/// The limits of the process's group and its ancestors, if `mount` is a hierarchy that has any.
fn limits_in(root: &Path, mount: &str, groups: &str) -> Option<Vec<MemoryLimit>> {
    let (place, kind) = mount.split_once(" - ")?;
    let mut place = place.split(' ').skip(3);
    let (top_group, mount_point) = (place.next()?, place.next()?);
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let is_v2 = match kind.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => true,
        ["cgroup", _, options, ..] if has_memory(options) => false,
        _ => return None,
    };
    let group = groups.lines().find_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        (if is_v2 { controllers.is_empty() } else { has_memory(controllers) }).then_some(group)
    })?;
    let top = root.join(mount_point.trim_start_matches('/'));
    // In a container the mount may be the process's own group under another name.
    let below = Path::new(group).strip_prefix(top_group).unwrap_or(Path::new(""));
    let files: &[(&str, &str)] = match is_v2 {
        true => &[("memory.max", ""), ("memory.high", "")],
        // The second covers ancestors that are not mounted here.
        false => &[("memory.limit_in_bytes", ""), ("memory.stat", "hierarchical_memory_limit ")],
    };
    let mut limits = Vec::new();
    for group in below.ancestors() {
        for (file, label) in files {
            let source = top.join(group).join(file);
            let bytes = fs::read_to_string(&source).ok().and_then(|text| figure(&text, label));
            limits.extend(bytes.map(|bytes| MemoryLimit { bytes, source }));
        }
    }
    Some(limits)
}

/// The number after `label` at the start of a line. `max` is none.
fn figure(text: &str, label: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(label)?.split_whitespace().next()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 24 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    fn limit_of(groups: &str, mounts: &str, files: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().unwrap();
        let proc = [
            ("proc/meminfo", "MemTotal:        8 kB\nMemFree:  1 kB\n"),
            ("proc/self/cgroup", groups),
            ("proc/self/mountinfo", mounts),
        ];
        for (path, text) in proc.iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        memory_limit(root.path()).unwrap().bytes
    }

    #[test]
    fn without_a_lower_limit_the_machines_memory_counts() {
        assert_eq!(limit_of("", "", &[]), 8192);
        assert_eq!(limit_of("0::/", V2, &[("sys/fs/cgroup/memory.max", "max\n")]), 8192);
        assert_eq!(limit_of("0::/", V2, &[("sys/fs/cgroup/memory.max", "9000\n")]), 8192);
    }

    #[test]
    fn the_lowest_limit_of_nested_v2_groups_counts() {
        let files = [
            ("sys/fs/cgroup/pods/memory.max", "3000\n"),
            ("sys/fs/cgroup/pods/a/memory.max", "max\n"),
            ("sys/fs/cgroup/pods/a/db/memory.max", "5000\n"),
            ("sys/fs/cgroup/pods/b/memory.high", "1000\n"),
        ];
        assert_eq!(limit_of("0::/pods/a/db\n", V2, &files), 3000);
        assert_eq!(limit_of("0::/pods/b\n", V2, &files), 1000);
    }

    #[test]
    fn a_v1_group_is_found_below_the_mounted_one() {
        let mounts = "37 36 0:33 /docker/1 /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
                      40 36 0:36 /docker/1 /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n";
        let groups = "5:cpu:/docker/1\n4:memory:/docker/1/db\n0::/\n";
        let own = ("sys/fs/cgroup/memory/db/memory.limit_in_bytes", "4000\n");
        let top = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit_of(groups, mounts, &[own, top]), 4000);
        let above = ("sys/fs/cgroup/memory/memory.stat", "rss 5\nhierarchical_memory_limit 2000\n");
        assert_eq!(limit_of(groups, mounts, &[own, top, above]), 2000);
    }
}
