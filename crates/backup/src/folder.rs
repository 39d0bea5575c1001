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

/// The size of the files in `folder` and in the `levels` of folders below it.
pub(crate) fn bytes(folder: &Path, levels: usize) -> io::Result<u64> {
    let size = |(name, metadata): (String, Metadata)| match (metadata.is_dir(), levels) {
        (false, _) => Ok(metadata.len()),
        (true, 0) => Ok(0),
        (true, _) => bytes(&folder.join(name), levels - 1),
    };
    entries(folder)?.into_iter().map(size).sum()
}
