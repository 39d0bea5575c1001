//! Which key or index a statement uses.

use crate::support::World;

#[test]
fn statements_find_their_rows_by_key() {
    let world = World::new();
    for (sql, expected) in [
        ("select 1", "values 1"),
        ("values (1), (2)", "values 2"),
        ("select abalance from accounts where aid = $1", "get 1"),
        ("select abalance from accounts where aid = 5", "get 1"),
        ("select * from t where 5 = id and a > 1", "get 1"),
        ("select * from t where id = 1.5", "rows ="),
        ("select * from t where id in (1, 2, $1)", "rows in3"),
        ("select * from t where id = 1 or id = 2", "rows in2"),
        ("select * from t where id = any($1)", "rows any"),
        ("select * from t where id > 5 and id <= 10", "rows > <="),
        ("select * from t where id between 1 and $1::int8", "rows >= <="),
        ("select * from t order by id limit 10", "rows"),
        ("select * from t order by id desc limit 10", "rows backward"),
        ("select * from pair where x = 1 and y = 'a'", "get 2"),
        ("select * from pair where x = 1", "rows ="),
        ("select * from pair where x = 1 and y > 'b' order by y", "rows = >"),
        ("select * from pair where x = 1 and y like 'b%'", "rows = prefix"),
        ("select * from pair where x = 1 and y in ('a', 'b')", "rows = in2"),
        ("select * from pair where (x, y) > (1, 'a') order by x, y", "rows row2>"),
        ("select * from pair where x > 1 or (x = 1 and y > 'a') order by x, y", "relational"),
        ("select * from u where t_id = 7", "index ="),
        // Statistics decide whether these use their index.
        ("select * from u where name = 'x'", "relational"),
        ("select * from u where t_id is null", "relational"),
        ("select * from u where name = 'x' for update", "index ="),
        ("delete from u where t_id is null", "delete index null"),
        ("delete from u where name = 'x' or id = 3", "delete index = or rows ="),
        ("select count(*) from t", "relational"),
        ("select * from t order by a", "relational"),
        ("select * from t where id = 1 for update", "get 1"),
        ("select * from nokey for update", "rows"),
        ("select * from t order by id desc limit 1 for update", "rows backward"),
        ("select * from t where id > 5 order by a limit 1 for update", "relational"),
        ("select * from t join u on t.id = u.t_id", "relational"),
        ("update accounts set abalance = abalance + $1 where aid = $2", "update get 1"),
        ("update t set a = 1", "update rows"),
        ("update t set a = u.id from u where u.t_id = t.id", "update relational"),
        ("update t set a = (select max(id) from u) where id = 1", "update relational"),
        ("delete from t where id = 1", "delete get 1"),
        (
            "delete from t where id = (select id from t order by id limit 1 for update skip locked)",
            "$1 = (rows), delete get 1",
        ),
        (
            "select * from t where a = $1 and id = (select max(id) from u)",
            "$2 = (relational), get 1",
        ),
        ("select * from t where id = (select max(t_id) from u where u.id = t.id)", "relational"),
        ("select (select a from t u where u.id = (select max(id) from u)) from t", "relational"),
        ("with x as (select 1 as n) select * from t where id = (select n from x)", "relational"),
        ("delete from nokey where a = 1", "delete rows"),
        ("delete from t using u where u.t_id = t.id", "delete relational"),
        ("insert into t (id, a) values ($1, $2)", "insert"),
    ] {
        assert_eq!(world.shape(sql), expected, "{sql}");
    }
}

#[test]
fn keys_may_be_integers_of_another_width() {
    let world = World::new();
    let planned = world.plan("select * from u where id = $1").expect("it binds");
    assert_eq!(planned.params, [datum::SqlType::Int8]);
    // The column is bigint, the value integer.
    let planned = world
        .plan_with("select * from u where id = $1", &[datum::SqlType::Int4])
        .expect("it binds");
    let plan::Plan::Oltp(oltp) = planned.plan else { panic!("not by key") };
    let plan::Access::PkGet { key } = oltp.access else { panic!("not a get") };
    assert_eq!(*key[0].sql_type(), datum::SqlType::Int4);
}

#[test]
fn a_plan_reads_only_the_columns_it_needs() {
    let world = World::new();
    let planned = world.plan("select s from t where id = 1 and a > 0").expect("it binds");
    let plan::Plan::Oltp(oltp) = planned.plan else { panic!("not by key") };
    assert_eq!(oltp.columns, [1, 2]);
    assert_eq!(planned.columns.expect("a query")[0].name, "s");
}
