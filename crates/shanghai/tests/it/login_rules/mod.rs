//! psql 18 and the dashboard under `login_rules`, with servers that the tests start.

mod chains;
mod ldap;
mod oauth;

use crate::binary;
use crate::consistency::until;
use serde_json::json;
use std::fs;
use std::process::Command;
use testkit::pki::Pki;
use testkit::{Major, NodeProcess, output_of, psql};

/// After a rule that admits the superuser.
fn set_rules(node: &NodeProcess, rules: &str) {
    psql(
        &node.server(),
        &format!("ALTER SYSTEM SET login_rules = 'host all shanghai all trust\n{rules}'"),
    );
}

fn client(node: &NodeProcess, options: &str, sql: &str) -> Command {
    let mut psql = node.server().command_of(Major::V18, "psql");
    psql.args(["-XAtqwc", sql, &format!("sslmode=require {options}")]);
    psql
}

/// The `system_user`.
fn log_in(node: &NodeProcess, options: &str) -> Result<String, String> {
    output_of(&mut client(node, options, "SELECT system_user"))
}

#[track_caller]
fn assert_refused(outcome: Result<String, String>, reason: &str) {
    assert!(outcome.as_ref().is_err_and(|error| error.contains(reason)), "{outcome:?}");
}

/// The dashboard's cookie.
fn cookie(node: &NodeProcess, user: &str, password: &str) -> Option<String> {
    let form = json!({ "user": user, "password": password }).to_string();
    let answer = node.request("POST /api/v1/login", &[("content-type", "application/json")], &form);
    Some(answer.header("set-cookie")?.split(';').next()?.to_owned())
}

fn status(node: &NodeProcess, cookie: &str) -> u16 {
    node.request("GET /api/v1/sessions", &[("cookie", cookie)], "").status()
}

#[test]
fn rules_hold_on_every_node_and_both_ports() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &["--unavailable-timeout=20s"]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    psql(&nodes[0].server(), "CREATE ROLE banned; CREATE USER ann PASSWORD 'pw'; CREATE USER bob");
    set_rules(
        &nodes[0],
        "host all +banned all reject\nhost shanghai ann 127.0.0.0/8 scram-sha-256\nhostssl postgres all all trust",
    );
    psql(&nodes[0].server(), "ALTER SYSTEM RESET ALL");
    let node = &mut nodes[2];
    until("the rules", &node.server(), "SHOW login_rules", |rules| !rules.is_empty());
    node.kill9();
    node.start();
    node.wait_ready();
    assert_eq!(log_in(node, "user=ann password=pw").unwrap(), "scram-sha-256:ann");
    assert_eq!(log_in(node, "user=bob dbname=postgres").unwrap(), "");
    assert_refused(log_in(node, "user=ann password=wrong"), "password authentication failed");
    assert_refused(log_in(node, "user=bob"), "no entry of login_rules");
    assert_refused(
        log_in(node, "user=bob dbname=postgres sslmode=disable"),
        "no entry of login_rules",
    );
    assert_refused(log_in(node, "user=stranger dbname=postgres"), "does not exist");

    assert_eq!((status(node, "a=b"), cookie(node, "shanghai", "")), (401, None));
    let anns = cookie(node, "ann", "pw").unwrap();
    assert_eq!(status(node, &anns), 200);
    psql(&node.server(), "GRANT banned TO ann");
    assert_eq!(status(node, &anns), 401);
    assert_refused(log_in(node, "user=ann password=pw"), "rejects");
}

#[test]
fn a_lockout_is_refused_and_a_flag_is_the_way_out() {
    let mut node = crate::node();
    let set = |rules: &str| {
        output_of(&mut client(&node, "", &format!("ALTER SYSTEM SET login_rules = '{rules}'")))
    };
    for rules in [
        "host all all all reject",
        "host all all all scram-sha-256",
        "local all all trust",
        "# none",
    ] {
        assert_refused(set(rules), "lock every superuser out");
    }
    assert_refused(set("hostssl all all all cert"), "needs login_authorities");
    assert_refused(set("host all all all ldap ldapbindpasswd=hunter2"), "ldapbindpasswdfile");
    assert!(!node.log().contains("hunter2"));
    set("host all all 192.0.2.0/24 trust").unwrap();
    assert_refused(log_in(&node, ""), "no entry");
    node.kill9();
    node.start_with(&[], &["--set=login_rules="]);
    node.wait_ready();
    assert_eq!(psql(&node.server(), "SHOW login_rules").trim(), "");
}

#[test]
fn certificates() {
    let (node, ours, theirs) = (crate::node(), Pki::create(), Pki::create());
    ["ann", "bob", "cy"].into_iter().for_each(|name| ours.issue(name));
    theirs.issue("ann");
    ours.expire("ann");
    let authority = fs::read_to_string(ours.path("ca.crt")).unwrap();
    psql(&node.server(), "CREATE USER ann; CREATE USER bob PASSWORD 'pw'; CREATE USER app");
    psql(&node.server(), &format!("ALTER SYSTEM SET login_authorities = '{authority}'"));
    psql(&node.server(), "ALTER SYSTEM SET login_maps = 'apps bob app'");
    set_rules(
        &node,
        "hostssl all app all cert map=apps\nhostssl all bob all md5 clientcert=verify-ca\nhostssl all all all cert",
    );
    let present = |pki: &Pki, file: &str, user: &str| {
        log_in(
            &node,
            &format!(
                "user={user} sslcert={}.crt sslkey={}.key",
                pki.path(file),
                pki.path(&file[..3])
            ),
        )
    };
    assert_eq!(present(&ours, "ann", "ann").unwrap(), "cert:CN=ann");
    assert_eq!(present(&ours, "bob", "app sslnegotiation=direct").unwrap(), "cert:CN=bob");
    assert_eq!(present(&ours, "ann", "bob password=pw").unwrap(), "scram-sha-256:bob");
    let tls = "SELECT ssl, version, bits > 0, client_dn, client_serial > 0, issuer_dn <> client_dn \
               FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let tls = |options: &str| output_of(&mut client(&node, options, tls)).unwrap();
    let ann = format!("user=ann sslcert={0}.crt sslkey={0}.key", ours.path("ann"));
    assert_eq!(tls(&ann), "t|TLSv1.3|t|/CN=ann|t|t");
    assert_eq!(tls("ssl_max_protocol_version=TLSv1.2"), "t|TLSv1.2|t|||");
    assert_eq!(tls("sslmode=disable"), "f|||||");
    assert_refused(present(&ours, "bob", "bob password=wrong"), "password authentication failed");
    for outcome in [
        present(&theirs, "ann", "ann"),
        present(&ours, "ann-expired", "ann"),
        present(&ours, "bob", "ann"),
        present(&ours, "ann", "app"),
        log_in(&node, "user=bob password=pw"),
    ] {
        assert_refused(outcome, "certificate authentication failed");
    }
    assert!(node.log().to_lowercase().contains("expired"));
    assert_eq!(cookie(&node, "bob", "pw"), None);
    psql(
        &node.server(),
        &format!(
            "ALTER SYSTEM SET login_authorities = '{authority}{}\n{}'",
            ours.revoke("cy"),
            ours.revoke("ann")
        ),
    );
    assert_refused(present(&ours, "ann", "ann"), "certificate authentication failed");
    assert!(present(&ours, "bob", "app").is_ok());
}
