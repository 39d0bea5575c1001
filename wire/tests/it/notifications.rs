//! NotificationResponse: when it comes.

use super::harness::{Answer, PATIENCE, bind, execute, message, parse, query, start, sync, tags};
use std::time::Instant;

fn payload(answer: &Answer) -> String {
    assert_eq!(answer.tag, b'A', "{answer:?}");
    let texts: Vec<&[u8]> = answer.body[4..].split(|byte| *byte == 0).collect();
    texts[..2].iter().map(|text| String::from_utf8_lossy(text)).collect::<Vec<_>>().join(": ")
}

#[tokio::test(flavor = "multi_thread")]
async fn notifications_come_to_idle_clients_at_once_and_to_others_between_transactions() {
    let server = start().await;
    let mut speaker = server.raw().await;
    let mut idle = server.raw().await;
    let mut busy = server.raw().await;
    for listener in [&mut speaker, &mut idle, &mut busy] {
        assert_eq!(tags(&listener.ask(&query("listen a")).await), "CZ");
    }
    assert_eq!(tags(&busy.ask(&query("begin")).await), "CZ");

    let own = speaker.ask(&query("notify a, '1'")).await;
    assert_eq!(tags(&own), "CAZ", "before ReadyForQuery");
    assert_eq!(payload(&own[1]), "a: 1");
    let told = idle.next().await.expect("told without asking");
    assert_eq!(payload(&told), "a: 1");
    // Both are sessions of this node: whoever tells one has told the other.
    assert_eq!(tags(&busy.ask(&query("select 1")).await), "TDCZ");
    let committed = busy.ask(&query("commit")).await;
    assert_eq!(tags(&committed), "CAZ");

    let pipeline = [parse("", "notify a, '2'"), bind("", ""), execute("", 0), sync()].concat();
    assert_eq!(tags(&speaker.ask(&pipeline).await), "12CAZ");
    assert_eq!(payload(&idle.next().await.expect("told again")), "a: 2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipeline_is_not_interrupted_by_notifications() {
    let server = start().await;
    let mut speaker = server.raw().await;
    let mut idle = server.raw().await;
    let mut busy = server.raw().await;
    for listener in [&mut idle, &mut busy] {
        assert_eq!(tags(&listener.ask(&query("listen a")).await), "CZ");
    }
    let flush = message(b'H', &[]);
    let rows = parse("", "select n from generate_series(1, 3) n");
    busy.send(&[rows, bind("", ""), execute("", 1), flush.clone()].concat()).await;
    assert_eq!(tags(&busy.until(b's').await), "12Ds");
    assert_eq!(tags(&speaker.ask(&query("notify a, '1'")).await), "CZ");
    assert_eq!(payload(&idle.next().await.expect("told at once")), "a: 1");
    busy.send(&[execute("", 1), flush].concat()).await;
    assert_eq!(tags(&busy.until(b's').await), "Ds");
    let end = busy.ask(&[execute("", 0), sync()].concat()).await;
    assert_eq!(tags(&end), "DCAZ");
}

/// One is terminated while the server waits for it to read, the other one misses too much.
#[tokio::test(flavor = "multi_thread")]
async fn listeners_that_do_not_read_are_ended() {
    let server = start().await;
    let mut speaker = server.raw().await;
    let mut deaf = [server.raw().await, server.raw().await];
    for listener in &mut deaf {
        assert_eq!(tags(&listener.ask(&query("listen a")).await), "CZ");
    }
    let pid = deaf[0].ask(&query("select pg_backend_pid()")).await;
    let pid = String::from_utf8_lossy(&pid[1].body[6..]).into_owned();
    assert_eq!(tags(&deaf[0].ask(&query("listen a")).await), "CZ");
    // Seven megabytes.
    let much = "select pg_notify('a', rpad(n::text, 7999, 'x')) from generate_series(1, 900) n";
    let much = query(much);
    // More than the sockets hold, less than a session keeps.
    for _ in 0..2 {
        assert!(tags(&speaker.ask(&much).await).ends_with("CZ"));
    }
    speaker.ask(&query(&format!("select pg_terminate_backend({pid})"))).await;
    let listening = query("select 1 from pg_stat_activity where query = 'listen a'");
    let started = Instant::now();
    while tags(&speaker.ask(&listening).await) != "TDCZ" {
        assert!(started.elapsed() < PATIENCE, "its session goes on");
    }
    while tags(&speaker.ask(&listening).await) != "TCZ" {
        assert!(started.elapsed() < PATIENCE, "its session goes on");
        speaker.ask(&much).await;
    }
}
