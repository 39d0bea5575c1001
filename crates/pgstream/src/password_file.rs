//! The file that `passfile` names, with lines of `host:port:database:user:password` (manual, 32.16).

use crate::conninfo::Host;
use crate::{ConnInfo, Error, Result};
use std::iter::zip;
use std::os::unix::fs::PermissionsExt;

const BYTES_MAX: u64 = 1 << 20;
/// The default directories of PostgreSQL's Unix socket, which a line may call `localhost`.
const SOCKET_DIRECTORIES: [&str; 2] = ["/tmp", "/var/run/postgresql"];

/// The password of the first line that matches.
pub(crate) async fn look_up(path: &str, info: &ConnInfo, host: Host<'_>) -> Result<String> {
    let refusal = |why: &str| Error::new("28P01", format!("passfile {path}: {why}"));
    let file = tokio::fs::metadata(path).await.map_err(|cause| refusal(&cause.to_string()))?;
    if !file.is_file() || file.len() > BYTES_MAX || file.permissions().mode() & 0o077 != 0 {
        return Err(refusal(
            "it must be a plain file of up to 1 MB, without group or world access",
        ));
    }
    let bytes = tokio::fs::read(path).await.map_err(|cause| refusal(&cause.to_string()))?;
    let (user, port) = (info.get("user").unwrap_or_default(), host.port.to_string());
    let database = info.get("dbname").unwrap_or(user);
    let alias = if SOCKET_DIRECTORIES.contains(&host.name) { "localhost" } else { host.name };
    let password_in = |line: &str| {
        [host.name, alias]
            .into_iter()
            .find_map(|name| password_for(line, [name, &port, database, user]))
    };
    String::from_utf8_lossy(&bytes)
        .lines()
        .find_map(password_in)
        .ok_or_else(|| refusal("no line matches"))
}

fn password_for(line: &str, wanted: [&str; 4]) -> Option<String> {
    // Each with whether it has an escape, which makes `*` a plain character.
    let (mut fields, mut chars) = (vec![(String::new(), false)], line.chars());
    while let Some(c) = chars.next() {
        let (field, has_escape) = fields.last_mut()?;
        match c {
            ':' => fields.push((String::new(), false)),
            '\\' => {
                field.push(chars.next().unwrap_or(c));
                *has_escape = true;
            }
            _ => field.push(c),
        }
    }
    let matches = zip(&fields, wanted)
        .all(|((field, has_escape), wanted)| field == wanted || field == "*" && !has_escape);
    matches.then_some(fields.into_iter().nth(wanted.len())?.0)
}
