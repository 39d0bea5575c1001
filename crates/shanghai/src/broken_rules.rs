//! Ends the process when the assertion of a numbered rule fails.
//!
//! A panic ends only its task, and the node would go on with latches held or without a background loop. A restart rebuilds that
//! state from the log, and the other nodes take over meanwhile. Other panics, such as a session's, still end only their task.

/// `EX_SOFTWARE` of `sysexits.h`.
const EXIT_STATUS: i32 = 70;

/// Adds to the panic hook, which still prints the message and the backtrace.
pub fn exit_when_one_breaks() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        if let Some(error) = panic.payload_as_str().filter(|message| names_a_rule(message)) {
            tracing::error!(error, "an invariant is broken: exiting; please report this");
            #[allow(unsafe_code)]
            // SAFETY: it has no preconditions. `exit` would wait for RocksDB's threads.
            unsafe {
                libc::_exit(EXIT_STATUS)
            }
        }
    }));
}

/// Only the start counts, because the rest of a message may quote a user's text.
fn names_a_rule(message: &str) -> bool {
    let comparisons = ["assertion `left == right` failed: ", "assertion `left != right` failed: "];
    let own = comparisons.iter().find_map(|prefix| message.strip_prefix(prefix)).unwrap_or(message);
    let number = own.strip_prefix("rule ").or_else(|| own.strip_prefix("rules "));
    number.is_some_and(|number| number.starts_with(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    const FAILURE: &str = "SHANGHAI_TEST_FAILURE";

    /// Runs itself again as a child process for each kind of panic.
    #[test]
    fn only_a_broken_rule_ends_the_process() {
        if let Ok(kind) = std::env::var(FAILURE) {
            exit_when_one_breaks();
            let task = std::thread::spawn(move || match kind.as_str() {
                "plain" => assert!(kind.is_empty(), "rules 9 and 10: {kind}"),
                "compared" => assert_eq!(kind, "", "rule 4: {kind}"),
                _ => panic!("a session failed on the text \"rule 4: {kind}\""),
            });
            assert!(task.join().is_err());
            return;
        }
        for (kind, status) in [("plain", EXIT_STATUS), ("compared", EXIT_STATUS), ("other", 0)] {
            let child = Command::new(std::env::current_exe().unwrap())
                .arg("only_a_broken_rule_ends_the_process")
                .env(FAILURE, kind)
                .output();
            assert_eq!(child.unwrap().status.code(), Some(status), "{kind}");
        }
    }
}
