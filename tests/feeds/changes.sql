-- Each kind of change of the tables of schema.sql.
insert into plain values (1, 'one', 1), (2, null, 2), (20, E'tab\t''\\', 20);
update plain set a = 'uno' where id = 1;
update plain set id = 11 where id = 1;
update plain set id = 3 where id = 20;
update plain set id = 12, b = 0 where id = 11;
insert into plain values (12, 'again', 1), (13, 'new', 1) on conflict (id) do update set a = excluded.a;
merge into plain using (values (13)) s (id) on plain.id = s.id when matched then delete;
copy plain (id, a) from stdin;
30	copied
31	\N
\.
begin;
insert into outbox (payload) values ('{"b": 1, "a": [2]}');
update plain set b = b + 1 where id = 12;
savepoint undone;
insert into plain values (99, repeat('x', 3000), 0);
rollback to undone;
update outbox set payload = '1' where id = 1;
select from pg_logical_emit_message(true, 'within', 'é');
delete from outbox where id = 1;
delete from plain where id = 31;
commit;
begin;
insert into plain values (98, 'rolled back', 0);
select from pg_logical_emit_message(false, 'beside', '\x00ff'::bytea);
rollback;
select from pg_logical_emit_message(true, 'alone', '');
with moved as (delete from plain where id = 30 returning a) insert into outbox (payload) select to_jsonb(a) from moved;
do $$ begin
    insert into plain values (40, 'kept', 0);
    begin insert into plain values (41, 'lost', 0), (40, 'duplicate', 0); exception when unique_violation then null; end;
end $$;
begin;
insert into plain values (50, 'prepared', 0);
prepare transaction 'later';
insert into plain values (51, 'overtakes', 0);
commit prepared 'later';

insert into keyless values (1.0, '{ }', null), (1.00, '{ }', null), (2, null, 'twin'), (2, null, 'twin');
update keyless set c = 'scale' where scale(a) = 2;
delete from keyless where ctid = (select ctid from keyless where a = 2 limit 1);
insert into by_index values (1, 'a', ''), (2, 'b', '');
update by_index set id = 3 where id = 1;
update by_index set code = 'c' where id = 2;
delete from by_index where id = 3;
insert into typed values (1, 'glad', '{sad,NULL}', '2020-02-03 04:05:06.7+08', '2021-03-04', 0.1::float8 + 0.2, '-1 day -02:00', '\x00', 'ü', 1.5);

insert into parted values (1, 'a', 1);
insert into parted values (2, 'b', 2), (3, 'c', 3);
update parted set v = 5 where id = 2;
update parted set region = 'b' where id = 1;
delete from parted_b where id = 3;
truncate parted;
insert into parted_a values (4, 'a', 4);
insert into base values (1, 'base');
insert into derived values (1, 'derived', 1);
update only base set v = 'changed';
update base set v = 'too' where v = 'derived';

insert into parent values (1, 1), (2, 2);
insert into child values (1, 1);
begin;
truncate parent restart identity cascade;
insert into parent values (1, 1), (2, 2), (5, 5);
insert into child values (1, 1), (2, 5);
commit;
update parent set rank = 3 - rank where id < 3;
update parent set id = 3 where id = 1;
delete from parent where id = 5;
-- Larger than a chunk of the change log, a page of its export, and a commit of one phase.
insert into plain select n, repeat(n::text, 100), n from generate_series(1000, 4000) n;
