//! Lists a local folder. `object_store` fails on a name with a control character or one that is not UTF-8, wherever it lies.

use std::fs::{self, Metadata};
use std::io;
use std::path::Path;

/// The entries of `folder`; none if it does not exist. Those that cannot be a backup's, such as broken links, are left out.
pub(crate) fn entries(folder: &Path) -> io::Result<Vec<(String, Metadata)>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    let listed = match fs::read_dir(folder) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => return Ok(Vec::new()),
        listed => listed?,
    };
    let mut entries = Vec::new();
    for entry in listed {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        match fs::metadata(entry.path()) {
            Ok(metadata) => entries.push((name, metadata)),
            Err(error) if error.kind() == NotFound || entry.path().is_symlink() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(entries)
}

/// The files in the folder `name` of `root`, and in the `levels` of folders below it. Their names begin with `name`.
pub(crate) fn files(root: &Path, name: &str, levels: usize) -> io::Result<Vec<(String, Metadata)>> {
    let mut found = Vec::new();
    for (entry, metadata) in entries(&root.join(name))? {
        let name = format!("{name}/{entry}");
        match (metadata.is_dir(), levels) {
            (false, _) => found.push((name, metadata)),
            (true, 0) => {}
            (true, _) => found.extend(files(root, &name, levels - 1)?),
        }
    }
    Ok(found)
}

/// Whether systemd deletes `folder` when the service stops: it lies in a private `/tmp`, or in a runtime directory.
pub(crate) fn is_transient(folder: &Path) -> bool {
    let Some(existing) = folder.ancestors().find_map(|path| path.canonicalize().ok()) else {
        return false;
    };
    let runtime = std::env::var_os("RUNTIME_DIRECTORY").unwrap_or_default();
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    std::env::split_paths(&runtime).any(|own| own.is_absolute() && existing.starts_with(own))
        || is_in_private_mount(&existing, &String::from_utf8_lossy(&mounts))
}

/// In a line of `mountinfo`, the fourth field is the directory that is mounted, and the fifth is where (proc(5)).
fn is_in_private_mount(path: &Path, mountinfo: &str) -> bool {
    let mounts = mountinfo.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        fields.next().zip(fields.next())
    });
    let innermost = mounts.filter(|(_, at)| path.starts_with(at)).max_by_key(|(_, at)| at.len());
    innermost.is_some_and(|(directory, _)| directory.contains("/systemd-private-"))
}
