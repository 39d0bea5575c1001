//! Clients whose `client_encoding` is not UTF8.

use super::harness::{execute, message, parse, query, start, sync, tags};

#[tokio::test(flavor = "multi_thread")]
async fn queries_names_rows_and_errors_are_converted() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.ask(&query("set client_encoding = 'WIN1252'")).await;
    let answers = raw.ask(&message(b'Q', &[b"select '\x80' as \"\xe9\", ascii('\x80')\0"])).await;
    assert!(answers[0].body.starts_with(b"\0\x02\xe9\0"));
    assert_eq!(answers[1].body, b"\0\x02\0\0\0\x01\x80\0\0\0\x048364");
    let answers = raw.ask(&message(b'Q', &[b"select \xe9\0"])).await;
    assert!(answers[0].body.windows(3).any(|part| part == b"\"\xe9\""));
    let answers = raw.ask(&message(b'Q', &[b"select '\x81'\0"])).await;
    assert_eq!(answers[0].error().1, "22P05");
    let answers = raw.ask(&query("select chr(937)")).await;
    assert_eq!((tags(&answers).as_str(), answers[1].error().1.as_str()), ("TEZ", "22P05"));
}

#[tokio::test(flavor = "multi_thread")]
async fn parameters_and_results_are_converted_in_both_formats() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.ask(&query("set client_encoding = 'LATIN1'")).await;
    let array = |item: u8| {
        [&b"\0\0\0\x19\0\0\0\x01\0\0\0\0\0\0\0\x19\0\0\0\x01\0\0\0\x01\0\0\0\x01"[..], &[item]]
            .concat()
    };
    // A parameter as text, an array and a bytea in binary form; all results in binary form.
    let formats = b"\0\0\0\x03\0\0\0\x01\0\x01\0\x03";
    let bind = message(
        b'B',
        &[formats, b"\0\0\0\x01\xe9", &array(0xe4), b"\0\0\0\x01\xe9", b"\0\x01\0\x01"],
    );
    let sql = "select upper($1), array[upper(($2::text[])[1])], $3::bytea";
    let answers = raw.ask(&[parse("", sql), bind, execute("", 0), sync()].concat()).await;
    assert_eq!(tags(&answers), "12DCZ");
    assert_eq!(
        answers[2].body,
        [&b"\0\x03\0\0\0\x01\xc9"[..], &array(0xc4), b"\0\0\0\x01\xe9"].concat()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_has_the_clients_encoding_unless_it_names_one() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.ask(&query("create table t (w text); set client_encoding = 'WIN1252'")).await;
    let data = [query("copy t from stdin"), message(b'd', &[b"\x80\n"]), message(b'c', &[])];
    assert_eq!(tags(&raw.ask(&data.concat()).await), "GCZ");
    assert_eq!(raw.ask(&query("copy t to stdout")).await[1].body, b"\x80\n");
    assert_eq!(raw.ask(&query("copy t to stdout (encoding 'LATIN9')")).await[1].body, b"\xa4\n");
}
