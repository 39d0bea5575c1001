//! libpq logs in with any password that PostgreSQL takes, and binds the channel with any usual certificate.

use crate::binary;
use std::process::Command;
use testkit::{NodeProcess, output_of};

const PASSWORD: &str = "first-Kq7";

fn start(flags: &[&str]) -> NodeProcess {
    let mut node = NodeProcess::new(binary(), Vec::new(), flags);
    node.start_with(&["env", &format!("SHANGHAI_INITIAL_PASSWORD={PASSWORD}")], &[]);
    node.wait_ready();
    node
}

fn run(node: &NodeProcess, options: &str, password: &str, sql: &str) -> Result<String, String> {
    let mut psql = node.server().command("psql");
    psql.env("PGPASSWORD", password).env("PGCLIENTENCODING", "UTF8");
    output_of(psql.args(["-XAtqc", sql, options]))
}

fn logs_in_to_the_dashboard(node: &NodeProcess, user: &str, password: &str) -> bool {
    let form = serde_json::json!({ "user": user, "password": password });
    node.request("POST /api/v1/login", &[], &form.to_string()).header("set-cookie").is_some()
}

#[test]
fn passwords_are_prepared_as_libpq_prepares_them() {
    let node = start(&[]);
    for (number, password) in [
        // Unassigned in Unicode 3.2, or prohibited, but not their normal forms.
        "x\u{1d2c}",
        "\u{1f130}\u{a0}",
        "e\u{340}",
        // The directions are mixed only before normalization, or only after it.
        "\u{5d0}\u{2135}\u{5d0}",
        "\u{5d0}\u{2122}\u{5d0}",
        "\u{fb1d}",
        "\u{fe70}",
        // Their directions have changed since Unicode 3.2.
        "\u{5d0}\u{2800}\u{a0}\u{5d0}",
        "\u{5d0}\u{17b4}\u{a0}\u{5d0}",
        "\u{5d0}\u{1d6db}\u{5d0}",
        // Mapped to nothing, to a blank, and by NFKC.
        "\u{ad}",
        "a\u{200b}\u{ad}b",
        "\u{2168}\u{fb01}e\u{301}",
        "\u{a0}\u{7}",
    ]
    .into_iter()
    .enumerate()
    {
        let user = format!("user{number}");
        run(&node, "", PASSWORD, &format!("CREATE USER {user} PASSWORD '{password}'")).unwrap();
        let login = run(&node, &format!("user={user}"), password, "");
        assert!(login.is_ok(), "{password:?}: {login:?}");
        assert!(logs_in_to_the_dashboard(&node, &user, password), "{password:?}");
    }
}

#[test]
fn a_password_that_an_earlier_format_has_stored_keeps_working() {
    let node = start(&[]);
    // For the password with the modifier letter, it has stored the verifier of this one.
    run(&node, "", PASSWORD, "CREATE USER ann PASSWORD 'xA'").unwrap();
    assert!(logs_in_to_the_dashboard(&node, "ann", "x\u{1d2c}"));
    assert!(!logs_in_to_the_dashboard(&node, "ann", "x\u{1d2e}"));
}

#[test]
fn the_channel_is_bound_with_the_hash_of_the_certificates_signature() {
    let dir = tempfile::tempdir().unwrap();
    let openssl = |arguments: &str| {
        output_of(Command::new("openssl").args(arguments.split(' ')).current_dir(&dir)).unwrap();
    };
    openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out ec.key");
    openssl("genpkey -algorithm RSA -out rsa.key");
    openssl("genpkey -algorithm ED25519 -out ed.key");
    openssl(
        "req -new -subj /CN=node -key ec.key -addext subjectAltName=IP:127.0.0.1 -out node.csr",
    );
    let sign = |how: &str| {
        openssl(&format!(
            "x509 -req -in node.csr -copy_extensions copy -out node.crt -CA {how} -days 2"
        ));
    };
    for key in ["ec", "rsa", "ed"] {
        openssl(&format!("req -x509 -subj /CN=authority -key {key}.key -out {key}.crt"));
    }
    sign("ec.crt -CAkey ec.key");
    let path = |file: &str| dir.path().join(file).display().to_string();
    let node = start(&["--tls-cert", &path("node.crt"), "--tls-key", &path("ec.key")]);
    let log_in = |signer: &str, signature: &str, binding: &str| {
        let reloads = || node.log().matches("reloaded the certificates").count();
        let before = reloads();
        sign(format!("{signer}.crt -CAkey {signer}.key {signature}").trim_end());
        testkit::node_process::send_signal(node.pid(), libc::SIGHUP);
        testkit::overtime::blocking_until(|| reloads() > before);
        let login = run(&node, &format!("sslmode=require channel_binding={binding}"), PASSWORD, "");
        assert!(login.is_ok(), "{signer} {signature}: {login:?}");
    };
    for hash in ["-sha512", "-sha384", "-sha256", "-sha224", "-sha1"] {
        log_in("ec", hash, "require");
        log_in("rsa", hash, "require");
        log_in("rsa", &format!("{hash} -sigopt rsa_padding_mode:pss"), "require");
    }
    log_in("rsa", "-md5", "require");
    // It names no hash, so the server must not offer what libpq cannot compute.
    log_in("ed", "", "prefer");
}
