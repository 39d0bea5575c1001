//! Which clients get a session, and what they can take from the node before that.

use crate::harness::server::create_role;
use crate::harness::{PATIENCE, Running, connect, start, start_with};
use std::time::{Duration, Instant};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use wire::{Authentication, SOCKETS_BEYOND_LIMIT, WireConfig};

async fn scram_server() -> Running {
    start_with(WireConfig { authentication: Authentication::Scram, ..WireConfig::default() }).await
}

/// A session, or the refusal's SQLSTATE and message.
async fn enter(
    server: &Running,
    user: &str,
    password: &str,
    database: &str,
) -> Result<Client, String> {
    let mut parameters = tokio_postgres::Config::new();
    parameters.host("127.0.0.1").port(server.address.port());
    parameters.user(user).password(password).dbname(database);
    connect(&parameters).await.map_err(|error| {
        let error = error.as_db_error().expect("the server's own refusal");
        format!("{} {}", error.code().code(), error.message())
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_message_before_authentication_is_refused_by_its_length() {
    let server = scram_server().await;
    for tag in *b"QPBdFp" {
        let mut raw = server.socket().await;
        raw.startup(3 << 16).await;
        raw.until(b'R').await;
        raw.send(&[&[tag][..], &10_005u32.to_be_bytes()].concat()).await;
        let answer = raw.next().await.expect("an answer without the body");
        assert_eq!(answer.error(), ("FATAL".into(), "08P01".into()), "{}", tag as char);
    }
    create_role(&server.sql, "alice", "secret").await;
    let alice = enter(&server, "alice", "secret", "shanghai").await.expect("admitted");
    alice
        .batch_execute(&format!("select 1 -- {}", "x".repeat(100_000)))
        .await
        .expect("now it fits");
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_sockets_count_against_the_limit_and_all_the_excess_hears_53300() {
    let server = start_with(WireConfig { connections_max: 3, ..WireConfig::default() }).await;
    let session = server.client().await;
    let _within_limit = [server.socket().await, server.socket().await];
    let mut excess = Vec::new();
    for _ in 0..3 * SOCKETS_BEYOND_LIMIT {
        excess.push(server.socket().await);
    }
    let refusal = enter(&server, "shanghai", "", "shanghai").await.expect_err("no place");
    assert_eq!(refusal, "53300 sorry, too many clients already");

    let cancel = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        session.cancel_token().cancel_query(tokio_postgres::NoTls).await.expect("sent");
    };
    let (slept, ()) = tokio::join!(session.batch_execute("select pg_sleep(15)"), cancel);
    assert_eq!(slept.expect_err("cancelled").code(), Some(&SqlState::QUERY_CANCELED));

    for mut socket in excess {
        let answer = socket.next().await.expect("a refusal");
        assert_eq!(answer.error(), ("FATAL".into(), "53300".into()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_password_clears_the_password() {
    let server = scram_server().await;
    create_role(&server.sql, "admin", "secret").await;
    create_role(&server.sql, "created", "").await;
    create_role(&server.sql, "altered", "old").await;
    // What a client that hashes passwords itself makes of the empty one.
    let empty = "SCRAM-SHA-256$4096:MDEyMzQ1Njc4OWFiY2RlZg==$\
        mmkwNZ9eys8fShBg9Gi0cHaAWDhEYEQs4PGPNGcYlXQ=:qj1hXa9eECTbbMf9gtR7DG8VdCLM+e8doWyKh7MSojY=";
    create_role(&server.sql, "hashed", empty).await;
    let admin = enter(&server, "admin", "secret", "shanghai").await.expect("admitted");
    admin.batch_execute("alter role altered password ''").await.expect("altered");
    for (user, password) in [("created", ""), ("altered", ""), ("altered", "old"), ("hashed", "")] {
        let refusal = enter(&server, user, password, "shanghai").await.expect_err("no password");
        assert!(refusal.starts_with("28P01"), "{user}: {refusal}");
        assert_eq!(server.sql.scram_secret(user).await, Ok(None), "{user}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_are_normalised_as_clients_normalise_them() {
    let server = scram_server().await;
    for (user, set, given) in [
        ("no_break_space", "a\u{a0}b", "a\u{a0}b"),
        ("ordinary_space", "a\u{a0}b", "a b"),
        ("decomposed", "e\u{301}", "é"),
        ("prohibited_by_saslprep", "a\u{a0}\u{7}", "a\u{a0}\u{7}"),
    ] {
        create_role(&server.sql, user, set).await;
        assert_eq!(enter(&server, user, given, "shanghai").await.err(), None, "{user}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trust_refuses_a_role_without_login_and_admits_unknown_names() {
    let server = start().await;
    server.client().await.batch_execute("alter role shanghai nologin").await.expect("altered");
    let refusal = enter(&server, "shanghai", "", "shanghai").await.expect_err("refused");
    assert_eq!(refusal, "28000 role \"shanghai\" is not permitted to log in");
    // The way back for a directory in which no role has LOGIN.
    let other = enter(&server, "no_such_role", "", "shanghai").await.expect("admitted");
    other.batch_execute("alter role shanghai login").await.expect("altered");
    server.client().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_limits_of_roles_and_databases_are_enforced_except_for_superusers() {
    let server = start().await;
    let admin = server.client().await;
    for sql in [
        "create user one connection limit 1",
        "create user many",
        "create database small connection limit 2",
        "alter role shanghai connection limit 0",
    ] {
        admin.batch_execute(sql).await.expect(sql);
    }
    let first = enter(&server, "one", "", "small").await.expect("within both limits");
    let refusal = enter(&server, "one", "", "shanghai").await.expect_err("refused");
    assert_eq!(refusal, "53300 too many connections for role \"one\"");
    let _second = enter(&server, "many", "", "small").await.expect("within the limit");
    let refusal = enter(&server, "many", "", "small").await.expect_err("refused");
    assert_eq!(refusal, "53300 too many connections for database \"small\"");
    drop(enter(&server, "shanghai", "", "small").await.expect("a superuser"));

    drop(first);
    let began = Instant::now();
    while enter(&server, "one", "", "small").await.is_err() {
        assert!(began.elapsed() < PATIENCE, "sessions that ended or were refused still count");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
