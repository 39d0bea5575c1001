//! Headless Chromium, driven through ChromeDriver by the W3C WebDriver protocol. It can reach loopback only.

use crate::node_process::free_ports;
use crate::{http, overtime};
use serde_json::{Value, json};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Closed when dropped. Its methods panic if the browser fails.
pub struct Browser {
    driver: Child,
    port: u16,
    /// The path that commands begin with.
    session: String,
    profile: TempDir,
}

impl Browser {
    pub fn start() -> Self {
        let [port] = free_ports();
        let mut driver = Command::new("chromedriver");
        let driver =
            driver.arg(format!("--port={port}")).stdout(Stdio::null()).stderr(Stdio::null());
        let driver = driver.spawn().expect("chromedriver is installed");
        let profile = tempfile::tempdir().expect("a temporary directory");
        let mut browser = Self { driver, port, session: String::new(), profile };
        patiently("ChromeDriver listens", || browser.command("GET", "/status", &Value::Null));
        let profile = format!("--user-data-dir={}", browser.profile.path().display());
        let mut arguments = vec![
            "--headless",
            "--window-size=1280,900",
            "--disable-gpu",
            "--disable-quic",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-dev-shm-usage",
            "--disable-sync",
            "--no-first-run",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            &profile,
        ];
        // Chromium's sandbox does not start as root.
        arguments.extend(is_root().then_some("--no-sandbox"));
        let wanted = json!({
            "goog:chromeOptions": { "args": arguments },
            "goog:loggingPrefs": { "browser": "SEVERE" },
            "unhandledPromptBehavior": "ignore",
        });
        let session =
            browser.expect("/session", &json!({ "capabilities": { "alwaysMatch": wanted } }));
        browser.session =
            format!("/session/{}", session["sessionId"].as_str().expect("a session id"));
        browser
    }

    pub fn open(&self, url: &str) {
        self.expect("/url", &json!({ "url": url }));
    }

    /// What `script` returns.
    pub fn run(&self, script: &str) -> Value {
        self.expect("/execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Waits until the rendered text of the elements that `selector` finds contains `text`.
    pub fn wait_for(&self, selector: &str, text: &str) {
        let all = format!("[...document.querySelectorAll({})]", json!(selector));
        patiently(&format!("{selector} shows {text:?}"), || {
            let shown = self.run(&format!("return {all}.map((one) => one.innerText).join('\\n')"));
            match shown.as_str().is_some_and(|shown| shown.contains(text)) {
                true => Ok(shown),
                false => Err(self.run("return document.body.innerText").to_string()),
            }
        });
    }

    pub fn click(&self, selector: &str) {
        self.on_element(selector, "click", &json!({}));
    }

    /// Replaces what a field holds by typing `keys`.
    pub fn type_into(&self, selector: &str, keys: &str) {
        const SELECT_ALL: &str = "\u{E009}a\u{E000}";
        self.on_element(selector, "value", &json!({ "text": format!("{SELECT_ALL}{keys}") }));
    }

    /// Uncaught exceptions, refused and failed loads since the last call.
    pub fn errors(&self) -> Vec<String> {
        let entries = self.expect("/se/log", &json!({ "type": "browser" }));
        entries.as_array().into_iter().flatten().map(|entry| entry["message"].to_string()).collect()
    }

    /// Tries again if the page has replaced the element in between.
    fn on_element(&self, selector: &str, action: &str, body: &Value) {
        patiently(&format!("{action} on {selector}"), || {
            let found = self.command(
                "POST",
                "/element",
                &json!({ "using": "css selector", "value": selector }),
            )?;
            let id = found.as_object().and_then(|found| found.values().next()?.as_str());
            self.command("POST", &format!("/element/{}/{action}", id.unwrap_or_default()), body)
        });
    }

    fn expect(&self, path: &str, body: &Value) -> Value {
        self.command("POST", path, body).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    fn command(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = format!("{method} {}{path}", self.session);
        let answer = http::send(self.port, &request, &[], &body, COMMAND_TIMEOUT);
        let answer = answer.map_err(|error| error.to_string())?;
        let value = answer.json()["value"].take();
        if answer.status() == 200 { Ok(value) } else { Err(value["message"].to_string()) }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The driver ends the browser with the session.
        let _ = self.command("DELETE", "", &Value::Null);
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}

fn is_root() -> bool {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

fn patiently(what: &str, attempt: impl Fn() -> Result<Value, String>) {
    let deadline = Instant::now() + overtime::LIMIT;
    while let Err(last) = attempt() {
        assert!(Instant::now() < deadline, "never: {what}; last: {last}");
        std::thread::sleep(POLL_INTERVAL);
    }
}
