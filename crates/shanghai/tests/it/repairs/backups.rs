//! Backups that notice a broken chain, and restores that bring back all that a table needs.

mod chains;
mod live_objects;
mod namesakes;
mod restores;
mod service;

use crate::file;

/// The first code block of the manual's page on backups that contains `text`.
fn manual_block(text: &str) -> String {
    let page = std::fs::read_to_string(file("docs/guides/backup.md")).unwrap();
    let block = page.split("```").skip(1).step_by(2).find(|block| block.contains(text));
    block.and_then(|block| block.split_once('\n')).expect(text).1.to_owned()
}
