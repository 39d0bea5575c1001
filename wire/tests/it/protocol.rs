//! Conversations, message by message: what a driver relies on beyond SQL.

use super::harness::{Answer, bind, execute, message, parse, query, start, sync, tags};

#[tokio::test(flavor = "multi_thread")]
async fn simple_query_answers_each_statement_and_one_ready() {
    let server = start().await;
    let mut raw = server.raw().await;
    assert_eq!(tags(&raw.ask(&query("select 1; select 2")).await), "TDCTDCZ");
    assert_eq!(tags(&raw.ask(&query("")).await), "IZ");
    assert_eq!(tags(&raw.ask(&query(" ; ")).await), "IZ");
    let answers = raw.ask(&query("select 1; select 1/0; select 2")).await;
    assert_eq!(tags(answers[..3].as_ref()), "TDC");
    let error = answers.iter().find(|answer| answer.tag == b'E').expect("division by zero");
    assert_eq!(error.error(), ("ERROR".into(), "22012".into()));
    assert_eq!(answers.last().map(|ready| ready.body.clone()), Some(b"I".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn ready_for_query_tells_the_transactions_state() {
    let server = start().await;
    let mut raw = server.raw().await;
    for (sql, state) in [
        ("begin", b"T"),
        ("select 1", b"T"),
        ("select 1/0", b"E"),
        ("select 1", b"E"),
        ("rollback", b"I"),
    ] {
        let answers = raw.ask(&query(sql)).await;
        assert_eq!(answers.last().expect("ready").body, state, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_error_a_pipeline_is_skipped_up_to_sync() {
    let server = start().await;
    let mut raw = server.raw().await;
    let pipeline = [
        parse("", "select 1"),
        bind("", ""),
        execute("", 0),
        bind("", "no such statement"),
        execute("", 0),
        parse("", "select 2"),
        sync(),
        parse("", "select 3"),
        bind("", ""),
        execute("", 0),
        sync(),
    ]
    .concat();
    let answers = raw.ask(&pipeline).await;
    assert_eq!(tags(&answers), "12DCEZ");
    assert_eq!(answers[4].error(), ("ERROR".into(), "26000".into()));
    let answers = raw.until(b'Z').await;
    assert_eq!(tags(&answers), "12DCZ");
    assert!(answers[2].body.ends_with(b"3"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_limit_suspends_a_portal_and_execute_resumes_it() {
    let server = start().await;
    let mut raw = server.raw().await;
    let pipeline = [
        parse("", "select * from generate_series(1, 5)"),
        bind("p", ""),
        execute("p", 2),
        execute("p", 2),
        execute("p", 2),
        message(b'C', &[b"Pp\0"]),
        execute("p", 2),
        sync(),
    ]
    .concat();
    let answers = raw.ask(&pipeline).await;
    assert_eq!(tags(&answers), "12DDsDDsDC3EZ");
    assert_eq!(answers[9].body, b"SELECT 1\0");
    assert_eq!(answers[11].error().1, "34000");
    // Outside a transaction block a portal ends at Sync.
    let begun = [parse("", "select * from generate_series(1, 5)"), bind("q", ""), sync()].concat();
    assert_eq!(tags(&raw.ask(&begun).await), "12Z");
    assert_eq!(tags(&raw.ask(&[execute("q", 0), sync()].concat()).await), "EZ");
    // Inside one it stays.
    raw.ask(&query("begin")).await;
    assert_eq!(tags(&raw.ask(&begun).await), "12Z");
    let rest = [execute("q", -1), sync()].concat();
    assert_eq!(tags(&raw.ask(&rest).await), "DDDDDCZ");
}

/// asyncpg moves its portals by SQL; psycopg 3 describes its declared cursors by the protocol.
#[tokio::test(flavor = "multi_thread")]
async fn cursors_and_portals_are_the_same_to_a_client() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.ask(&query("begin")).await;
    let bound = [parse("", "select * from generate_series(1, 9)"), bind("p", ""), sync()].concat();
    assert_eq!(tags(&raw.ask(&bound).await), "12Z");
    let last =
        |answers: &[Answer]| String::from_utf8_lossy(&answers[answers.len() - 2].body).into_owned();
    assert_eq!(last(&raw.ask(&query("move forward 2 in p")).await), "MOVE 2\0");
    let fetched = raw.ask(&query("fetch 2 from p")).await;
    assert_eq!(tags(&fetched), "TDDCZ");
    assert!(fetched[1].body.ends_with(b"3"), "{fetched:?}");
    let resumed = raw.ask(&[execute("p", 2), sync()].concat()).await;
    assert_eq!(tags(&resumed), "DDsZ");
    assert!(resumed[0].body.ends_with(b"5"), "{resumed:?}");
    assert_eq!(tags(&raw.ask(&query("fetch all from p")).await), "TDDDCZ");
    assert_eq!(last(&raw.ask(&query("fetch all from p")).await), "FETCH 0\0");
    assert_eq!(last(&raw.ask(&query("close p")).await), "CLOSE CURSOR\0");
    // One integer parameter.
    let declare = "declare c cursor for select g from generate_series(1, $1::int) g";
    let declared = [
        parse("", declare),
        message(b'B', &[b"\0\0\0\0\0\x01\0\0\0\x013\0\0"]),
        execute("", 0),
        message(b'D', &[b"Pc\0"]),
        sync(),
    ];
    let answers = raw.ask(&declared.concat()).await;
    assert_eq!(tags(&answers), "12CTZ");
    assert!(answers[3].body.starts_with(b"\0\x01g\0"), "{answers:?}");
    assert_eq!(tags(&raw.ask(&query("fetch all from c")).await), "TDDDCZ");
    let taken = raw.ask(&[parse("", "select 1"), bind("c", ""), sync()].concat()).await;
    assert_eq!(taken[1].error().1, "42P03");
}

/// Clients that prepare a statement wait for the answer before they send Sync, and take each message of COPY for a row.
#[tokio::test(flavor = "multi_thread")]
async fn errors_do_not_wait_for_sync_and_copied_rows_come_one_by_one() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.send(&parse("", "selec")).await;
    assert_eq!(raw.until(b'E').await[0].error().1, "42601");
    assert_eq!(tags(&raw.ask(&sync()).await), "Z");
    let copy = "copy (select * from generate_series(1, 3)) to stdout";
    assert_eq!(tags(&raw.ask(&query(copy)).await), "HdddcCZ");
    // The header is in the message of the first row, the trailer in one of its own.
    assert_eq!(tags(&raw.ask(&query(&format!("{copy} (format binary)"))).await), "HddddcCZ");
}

#[tokio::test(flavor = "multi_thread")]
async fn describe_tells_parameters_and_columns_or_no_data() {
    let server = start().await;
    let mut raw = server.raw().await;
    let pipeline = [
        parse("s", "select $1::text"),
        message(b'D', &[b"Ss\0"]),
        parse("", "begin"),
        message(b'D', &[b"S\0"]),
        // One text parameter, the result in binary.
        message(b'B', &[b"p\0s\0\0\0\0\x01\0\0\0\x02hi\0\x01\0\x01"]),
        message(b'D', &[b"Pp\0"]),
        execute("p", 0),
        sync(),
    ]
    .concat();
    let answers = raw.ask(&pipeline).await;
    assert_eq!(tags(&answers), "1tT1tn2TDCZ");
    assert_eq!(answers[1].body, [0, 1, 0, 0, 0, 25]);
    assert_eq!(answers[4].body, [0, 0]);
    assert!(answers[2].body.ends_with(&[0, 0]), "a statement's columns are described as text");
    assert!(answers[7].body.ends_with(&[0, 1]), "a portal's as its Bind said");
    assert_eq!(answers[8].body, [&[0, 1, 0, 0, 0, 2][..], b"hi"].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn bind_refuses_what_does_not_fit_the_statement() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.ask(&[parse("s", "select $1::text"), sync()].concat()).await;
    for (body, sqlstate) in [
        (&b"\0s\0\0\0\0\0\0\0"[..], "08P01"), // no parameter
        (b"\0s\0\0\x02\0\0\0\0\0\x01\0\0\0\x01x\0\0", "08P01"), // two formats for one
        (b"\0s\0\0\0\0\x01\0\0\0\x01x\0\x02\0\0\0\0", "08P01"), // two result formats
        (b"\0s\0\0\0\0\x01\0\0\0\x01\xff\0\0", "22021"), // not UTF-8
        (b"\0s\0\0\0\0\x01\0\0\0\x01\0\0\0", "22021"), // a zero byte
        (b"\0s\0\0\0\0\x01\x7f\xff\xff\xffx\0\0", "08P01"), // a length beyond the message
        (b"\0s\0\0\x01\0\x05\0\x01\0\0\0\x01x\0\0", "08P01"), // format code 5
    ] {
        let answers = raw.ask(&[message(b'B', &[body]), execute("", 0), sync()].concat()).await;
        assert_eq!(tags(&answers), "EZ", "{body:?}");
        assert_eq!(answers[0].error(), ("ERROR".into(), sqlstate.into()), "{body:?}");
    }
    raw.ask(&query("begin; select 1/0")).await;
    let malformed = message(b'B', &[b"\0s\0\0\0\0\x01\0\0\0\x01\xff\0\0"]);
    let answers = raw.ask(&[malformed, sync()].concat()).await;
    assert_eq!(answers[0].error().1, "25P02", "the block has failed, whatever else is wrong");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_sent_before_sync_or_flush() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.send(&[parse("", "select 1"), bind("", ""), execute("", 0)].concat()).await;
    let early = tokio::time::timeout(std::time::Duration::from_millis(200), raw.next()).await;
    assert!(early.is_err(), "{early:?}");
    raw.send(&message(b'H', &[])).await;
    assert_eq!(tags(&raw.until(b'C').await), "12DC");
    assert_eq!(tags(&raw.ask(&sync()).await), "Z");
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_stdin_ends_well_or_with_one_error() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.ask(&query("create table c (n int primary key)")).await;
    let data = |text: &str| message(b'd', &[text.as_bytes()]);
    let (done, fail) = (message(b'c', &[]), message(b'f', &[b"changed my mind\0"]));

    let copy = query("copy c from stdin");
    let answers =
        raw.ask(&[copy.clone(), data("1\n2\n"), data("3\n"), done.clone()].concat()).await;
    assert_eq!(tags(&answers), "GCZ");
    assert_eq!(answers[1].body, b"COPY 3\0");

    let answers = raw.ask(&[copy.clone(), data("4\n"), fail].concat()).await;
    assert_eq!(tags(&answers), "GEZ");
    assert_eq!(answers[1].error().1, "57014");
    assert!(answers[1].field(b'M').contains("changed my mind"));

    // The rest of the data arrives after the error, and is nobody's.
    let answers = raw
        .ask(&[copy, data("bad\n"), data("5\n"), done.clone(), query("select 1")].concat())
        .await;
    assert_eq!(tags(&answers), "GEZ");
    assert_eq!(tags(&raw.until(b'Z').await), "TDCZ");

    // Drivers of the extended protocol send Sync before the data.
    let begun = [parse("", "copy c from stdin"), bind("", ""), execute("", 0), sync(), data("6\n")]
        .concat();
    let answers = raw.ask(&[begun, done, sync()].concat()).await;
    assert_eq!(tags(&answers), "12GCZ");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_is_called_by_its_oid() {
    let server = start().await;
    let (mut raw, client) = (server.raw().await, server.client().await);
    let oid_of = async |name: &str| -> u32 {
        let oid = format!("select '{name}'::regprocedure::oid");
        client.query_one(&oid, &[]).await.unwrap().get(0)
    };
    // With one binary argument, and a result in `format`.
    let call = |oid: u32, argument: u32, format: u8| {
        let [oid, argument] = [oid, argument].map(u32::to_be_bytes);
        message(b'F', &[&oid, b"\0\x01\0\x01\0\x01\0\0\0\x04", &argument, &[0, format]])
    };
    let (create, get) = (oid_of("lo_create(oid)").await, oid_of("lo_get(oid)").await);
    let answers = raw.ask(&call(create, 7, 1)).await;
    assert_eq!(
        (tags(&answers).as_str(), &answers[0].body[..]),
        ("VZ", &b"\0\0\0\x04\0\0\0\x07"[..])
    );
    client.batch_execute("select lo_put(7, 0, 'a')").await.unwrap();
    assert_eq!(raw.ask(&call(get, 7, 0)).await[0].body, b"\0\0\0\x04\\x61");
    let (open, keys) =
        (oid_of("lo_open(oid, int)").await, oid_of("jsonb_object_keys(jsonb)").await);
    for (function, sqlstate) in [(create, "23505"), (0, "42883"), (open, "08P01"), (keys, "0A000")]
    {
        let answers = raw.ask(&call(function, 7, 1)).await;
        assert_eq!((tags(&answers).as_str(), &answers[0].error().1[..]), ("EZ", sqlstate));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_values_go_in_and_out_whole() {
    let server = start().await;
    let (mut raw, client) = (server.raw().await, server.client().await);
    let value = Vec::from_iter((0..5_000_003_u32).map(|n| (n % 251) as u8));
    client.batch_execute("create table t (id int, raw bytea)").await.unwrap();
    client.execute("insert into t values (1, ''), (2, $1), (3, '')", &[&value]).await.unwrap();
    for format in ["text", "csv", "binary"] {
        let out = raw
            .ask(&query(&format!(
                "copy (select * from t where id < 4) to stdout (format {format})"
            )))
            .await;
        let data = out.iter().filter(|own| own.tag == b'd').map(|own| &own.body[..]);
        let data = Vec::from_iter(data).concat();
        for size in [8191, data.len()] {
            let parts = data.chunks(size).flat_map(|part| message(b'd', &[part]));
            let copy = query(&format!(
                "create temp table u (like t); copy u from stdin (format {format})"
            ));
            raw.ask(&[copy, parts.collect(), message(b'c', &[])].concat()).await;
            let same = raw.ask(&query("select from t join u using (id, raw); drop table u")).await;
            assert_eq!(tags(&same), "TDDDCCZ", "{format} in parts of {size}");
        }
    }
    let stored: Vec<u8> =
        client.query_one("select raw from t where id = 2", &[]).await.unwrap().get(0);
    assert!(stored == value);
}

/// Its snapshot is shown to nobody, so what counts is what is there when a row arrives.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_on_its_own_goes_by_the_keys_that_are_taken_by_now() {
    let server = start().await;
    let (mut raw, other) = (server.raw().await, server.client().await);
    other
        .batch_execute("create table t (id int primary key); insert into t values (1)")
        .await
        .unwrap();
    raw.ask(&query("set default_transaction_isolation = 'repeatable read'")).await;
    for (change, row, refusal) in
        [("delete from t", "1\n", None), ("insert into t values (2)", "2\n", Some("23505"))]
    {
        raw.send(&query("copy t from stdin")).await;
        raw.until(b'G').await;
        other.batch_execute(change).await.unwrap();
        let data = [message(b'd', &[row.as_bytes()]), message(b'c', &[])];
        let answers = raw.ask(&data.concat()).await;
        let error = answers.iter().find(|answer| answer.tag == b'E');
        assert_eq!(error.map(|answer| answer.error().1).as_deref(), refusal, "{change}");
    }
}
