//! The packaged service, and what systemd does to its folders.

use super::manual_block;
use crate::backups::{assert_has, run};
use crate::consistency::ask;
use crate::{binary, file};
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use testkit::NodeProcess;

const SIGHUP: i32 = 1;

fn unit_setting(name: &str) -> Option<String> {
    let unit = fs::read_to_string(file("packaging/shanghai.service")).unwrap();
    unit.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
}

#[test]
fn the_manuals_folder_is_one_that_the_service_keeps() {
    let kept = unit_setting("StateDirectory").unwrap();
    for story in ["DELETE FROM orders", "DROP TABLE customers CASCADE"].map(manual_block) {
        let folder = story.split_once("'file:///var/lib/").unwrap().1.split_once('\'').unwrap().0;
        assert!(kept.split(' ').any(|own| own == folder), "{folder} is not among {kept}");
    }
    assert_eq!(unit_setting("PrivateTmp"), None);
}

#[test]
fn reloading_needs_only_a_shell() {
    let mut service = Command::new("sleep").arg("60").spawn().unwrap();
    let command = unit_setting("ExecReload").unwrap();
    let script = command.strip_prefix("/bin/sh -c '").and_then(|rest| rest.strip_suffix('\''));
    let script = script.expect(&command).replace("${MAINPID}", &service.id().to_string());
    let reloaded = Command::new("/bin/sh").args(["-c", &script]).env("PATH", "/none").status();
    assert!(reloaded.unwrap().success());
    assert_eq!(service.wait().unwrap().signal(), Some(SIGHUP));
}

/// The node gets a mount namespace like the one that `PrivateTmp=yes` makes.
#[test]
fn a_folder_that_systemd_deletes_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let [private, tmp, runtime, lasting] = ["systemd-private-1-db.service-x", "tmp", "run", "lib"]
        .map(|name| directory.path().join(name).display().to_string());
    [&private, &tmp, &runtime].into_iter().for_each(|path| fs::create_dir(path).unwrap());
    let script = format!("mount --bind {private} {tmp} && RUNTIME_DIRECTORY={runtime} exec \"$@\"");
    let mut node = NodeProcess::new(binary(), Vec::new(), &[]);
    node.start_with(&["unshare", "--mount", "sh", "-c", &script, "sh"], &[]);
    node.wait_ready();
    for folder in [tmp, runtime] {
        let refusal = ask(&node.server(), &format!("BACKUP INTO 'file://{folder}/backups'")).0;
        assert_has(&refusal.unwrap_err(), &["22023", "when the service stops"]);
    }
    assert_has(&run(&node.server(), &format!("BACKUP INTO 'file://{lasting}'")), &["full backup"]);
}
