//! Work for each row of a long window or loop does not grow with its length.

use crate::column_cache::run;
use crate::harness::Database;

#[tokio::test(flavor = "multi_thread")]
async fn a_moving_frame_gives_what_its_rows_give() {
    let mut c = Database::new().connect().await;
    let table = "create table t (id int primary key, k int, v numeric);
        insert into t select g, g / 5 + g / 60 * 30, nullif(round(g * 37 % 101 / 8.0, g / 40), 5) from generate_series(1, 150) g";
    run(&mut c, table).await;
    let calls =
        "sum(v) %, avg(id) %, min(v) %, count(v) filter (where id <> 70) %, bool_and(v > 1) %";
    for (frame, rows) in [
        ("id rows between 20 preceding and 3 following", "id between x.id - 20 and x.id + 3"),
        ("id rows between 5 following and unbounded following", "id >= x.id + 5"),
        ("id rows between 40 preceding and 10 preceding", "id between x.id - 40 and x.id - 10"),
        ("k range between 6 preceding and 1 preceding", "k between x.k - 6 and x.k - 1"),
    ] {
        let moving = format!(
            "select id, {} from t window w as (order by {frame}) order by id",
            calls.replace('%', "over w")
        );
        let each = format!(
            "select x.id, y.* from t x, lateral (select {} from t where {rows}) y order by 1",
            calls.replace('%', "")
        );
        assert_eq!(run(&mut c, &moving).await, run(&mut c, &each).await, "{frame}");
    }
}

/// In quadratic time, none of these would end within the limit.
#[tokio::test(flavor = "multi_thread")]
async fn long_frames_arrays_and_series_take_linear_time() {
    let mut c = Database::new().connect().await;
    let append = "create function filled(n int) returns text language plpgsql as $$
        declare a int[] := '[5:5]={0}'; b int[];
        begin
            for i in 1..n loop a := a || i; if i = 10 then b := a; end if; end loop;
            a := array_append(a, null);
            return concat_ws(' ', array_dims(a), a[n + 5], cardinality(b));
        end $$";
    run(&mut c, &format!("{append}; set statement_timeout = '100s'")).await;
    c.expect(&[
        (
            "select sum(m) from (select min(g) over (order by g rows between current row and unbounded following) as m
                from generate_series(1, 60000) g) w",
            "1800030000\nSELECT 1",
        ),
        ("select filled(200000)", "[5:200006] 200000 11\nSELECT 1"),
        ("select k, generate_series(k, 2000000000) from (values (null), (7)) v (k) limit 2", "7|7\n7|8\nSELECT 2"),
    ])
    .await;
}
