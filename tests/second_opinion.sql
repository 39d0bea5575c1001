-- Statements for crates/shanghai/tests/it/second_opinion.rs, one per line. PostgreSQL's grammar accepts each of them.
-- They run against the tables `ship` and `cargo` of that test, in a transaction that is rolled back.

-- Literals and operators
select 1.5e3, .25, 7., -0.5E-2
select 'a''b', E'tab\there', $$plain$$, $x$ with $$ inside $x$
select U&'\00e4', N'national'
select B'1010', X'ff'
select date '2031-04-05', time '06:07', timestamp with time zone '2031-04-05 06:07+02'
select interval '3' month, interval '1-2' year to month, interval '4.5' second(1)
select interval(2) '1.2345 seconds'
select double precision '1.5', numeric(4, 1) '2.25', character varying(3) 'abc'
select int4 '7', bool 'yes', pg_catalog.text 'x'
select "int4" '7'
select bpchar(3) 'ab'
select 2 ^ 3, 7 % 4, 1 << 3, 8 >> 1, 5 & 3, 5 | 3, 5 # 3, ~5
select |/ 16.0, ||/ 8.0, @ -3
select tons>=-1, tons<-1, tons*-1, tons<>+1 from ship
select 1 operator(pg_catalog.+) 2
select operator(pg_catalog.-) 2
select name ~ '^A', name !~* 'b', name ~~ 'c%', name ^@ 'D' from ship
select tags && array['a'], tags @> '{a}', tags <@ '{a}' from ship
select papers -> 'a' ->> 0, papers #> '{a}', papers #>> '{a}', papers #- '{a}' from ship
select papers ? 'a', papers ?| array['a'], papers ?& array['a'] from ship
select papers @? '$.a', papers @@ '$.a > 1' from ship
select papers['owner']['name'] from ship
select tags[1], tags[1:2], tags[:2], tags[2:], tags[:] from ship
select (array[[1, 2], [3, 4]])[2][1]
select array(select id from ship), array[]::int[]
select (ship).name, (ship).* from ship
select (row(1, 'a')).f1
select ship.* is null from ship
select ship.*::text from ship
select row(ship.*, 1) from ship
select ship.* as everything from ship
select public.ship.name from public.ship

-- Predicates
select tons is null, tons is not null, tons notnull from ship
select true is true, true is not false, null is unknown from ship
select tons is distinct from 1, tons is not distinct from 2 from ship
select name is normalized from ship
select name is not nfkc normalized from ship
select tons between 1 and 2, tons not between 3 and 4 from ship
select tons in (1, 2), tons not in (select id from cargo) from ship
select (id, tons) in ((1, 2), (3, 4)), (id, tons) < (5, 6) from ship
select tons = any (array[1]), tons > all (select id from cargo), tons <> some ('{2}') from ship
select name like 'a!%' escape '!', name not ilike 'b_' from ship
select name like any (array['a%']), name not like all (array['b%']) from ship
select name similar to '(a|b)%', name not similar to 'c' escape '#' from ship
select not exists (select from cargo where ship_id = ship.id) from ship
select true = not false
select 1 < 2 is true
select (launched, launched + 1) overlaps (current_date, current_date) from ship
select name collate "C" < 'b' from ship

-- Casts and types
select cast(1 as bigint), 1::smallint, '1'::double precision, 1::float(10), 1::dec(3)
select '{1}'::int[], '{1}'::int[3], '{{1}}'::int[][]
select '{1}'::integer array
select '{1}'::integer array[4]
select 'a'::char, 'a'::character(2), 'a'::char varying(2), 'a'::"char", 'a'::name
select '1:02'::time(0) without time zone, now()::timestamp(3) with time zone, now()::timestamptz(0)
select '1 day'::interval day to second, '1'::interval hour
select '1'::bit varying(3)
select 'ship'::regclass, 'int'::regtype::oid
select 1200::numeric(2, -2)
select 1::numeric('5')
select '10.0.0.1'::inet, '1'::money, '[1,2)'::int4range
select 'a b'::tsvector @@ 'a'::tsquery
select now() at time zone 'Asia/Tokyo' at time zone 'UTC'

-- Functions
select case when tons > 1 then 'big' else 'small' end, case id when 1 then 2 end from ship
select coalesce(tons, 0), nullif(tons, 0), greatest(1, tons), least(1, tons) from ship
select extract(epoch from launched), extract('dow' from launched) from ship
select substring(name from 2), substring(name for 2), substring(name, 1, 2) from ship
select position('a' in name), overlay(name placing 'x' from 1 for 2) from ship
select trim(name), trim(leading 'x' from name), trim(name, 'x') from ship
select trim(both from name) from ship
select normalize(name), normalize(name, nfd) from ship
select left(name, 1), right(name, 1), ceil(1.5), floor(1.5) from ship
select current_date, current_time(0), localtimestamp(1), current_user, session_user, current_catalog
select make_interval(days => 2), make_date(year := 2031, month := 1, day := 2)
select concat_ws(',', variadic array['a', 'b'])
select pg_catalog.lower('A'), "upper"('a')
select collation for ('a'::text)
select xmlelement(name berth, 'empty')
select xmlforest(name) from ship
select xmlconcat('<a/>', '<b/>')
select count(*), count(distinct tons), count(all tons) from ship
select string_agg(name, ',' order by tons desc nulls last) from ship
select sum(tons) filter (where tons > 0) from ship
select percentile_disc(0.5) within group (order by tons), mode() within group (order by name) from ship
select rank(3) within group (order by tons) from ship
select row_number() over (), lag(tons, 1, 0) over (partition by name order by id) from ship
select sum(tons) over (order by id rows between 2 preceding and 1 following) from ship
select sum(tons) over (order by id groups unbounded preceding) from ship
select count(*) over (order by launched range between interval '1 day' preceding and current row) from ship
select sum(tons) over (order by id rows 1 preceding exclude ties) from ship
select sum(tons) over w, avg(tons) over (w order by id) from ship window w as (partition by name)

-- Queries
select
select from ship
select all name from ship
select distinct on (name) name, tons from ship order by name, tons
select 1 as select, 2 "Two", 3 three, 4 value
select from ship except select from cargo
select intersect select
select where false
select offset 1
select name from ship order by tons using >, name using <
select name from ship order by name using ~<~
select name from ship limit all offset 2 rows
select name from ship offset 1 limit (select 2)
select name from ship order by id fetch first 2 rows with ties
select name from ship fetch next row only
select name from ship for update of ship nowait
select name from ship for share skip locked
select name from ship for no key update
select name from only ship
select * from ship as s (a, b)
select * from ship tablesample bernoulli (10) repeatable (1)
select * from ship, cargo where ship.id = ship_id
select * from ship join cargo using (id) cross join ship other
select * from ship natural left outer join cargo
select * from ship full join cargo on ship.id = ship_id right join ship b on b.id = ship_id
select * from (ship join cargo on ship.id = ship_id)
select j.goods from (ship join cargo using (id)) as j
select * from ship a join cargo join ship b on b.id = ship_id on a.id = b.id
select * from ((select 1 as n) a cross join (select 2 as m) b)
select * from (((select 1))) a
select * from ship, lateral (select tons * 2) doubled
select * from ship left join lateral unnest(tags) tag on true
select * from unnest(array[1], array['a']) with ordinality as u (n, s, o)
select * from generate_series(1, 3) g (n)
select * from jsonb_to_record('{"a": 1}') as r (a int, b text)
select * from jsonb_to_record('{"a": 1}') as r (a text collate "C")
select * from rows from (generate_series(1, 2), unnest(array[3]))
select * from cast(1 as bigint)
select * from coalesce(1, 2), current_date
select * from xmltable('/a' passing '<a/>' columns b int)
select * from (values (1, 'a'), (2, 'b')) v (n, s)
select name, sum(tons) from ship group by 1 having count(*) > 1
select name, id, grouping(name, id) from ship group by rollup (name, id)
select count(*) from ship group by cube (name, (id, tons))
select count(*) from ship group by rollup ((id + 1) * 2)
select count(*) from ship group by grouping sets ((name), (id, tons), ())
select count(*) from ship group by ()
select 1 union all select 2 intersect select 3 except distinct select 4
(select 1 order by 1) union (select 2 limit 1) order by 1
select ((select 1) union (select 1))
select 1 in ((select 1), 2)
values (1), (2) order by 1 limit 1
table ship
with a as (select 1), b (n) as materialized (select 2) select * from a, b
with a as not materialized (values (1)) (select * from a)
with recursive n (i) as (select 1 union select i + 1 from n where i < 3) select * from n
with recursive n (i) as (select 1 union select i from n) cycle i set seen using path select 1
select name into harbour from ship
select name into temporary table harbour from ship
select name into local temp harbour from ship

-- Changes to rows
insert into ship values (1, 'Ada', default), (2, 'Bea', 3)
insert into ship as s (id, name) select 1, 'Ada' returning s.*, id + 1 as next
insert into cargo default values
insert into cargo (select 1)
insert into cargo (id) overriding system value values (1)
insert into ship (id, tags[1]) values (1, 'a')
insert into ship (id) with n as (select 1) select * from n
insert into ship (id) values (1) on conflict do nothing
insert into ship (id) values (1) on conflict (id) do update set tons = excluded.tons where ship.tons < 1
insert into ship (id) values (1) on conflict on constraint ship_pkey do update set (name, tons) = ('a', 1)
insert into ship (id) values (1) on conflict (id) where tons > 0 do nothing
insert into ship (id) values (1) on conflict (id int4_ops) do nothing
update ship set tons = tons + 1, name = default where id = 1 returning *
update ship s set tons = c.id from cargo c where c.ship_id = s.id
update ship set (name, tons) = (select 'a', 1)
update ship set (name, tons) = row('a', 1)
update only ship set tags[1] = 'a'
delete from ship s using cargo c where c.ship_id = s.id returning s.id
delete from only cargo
with gone as (delete from cargo returning id) insert into ship (id) select id from gone
with n as (select 1 as id) update ship set tons = 0 from n where n.id = ship.id
merge into ship using cargo on ship.id = ship_id when matched then update set tons = 1
merge into ship s using cargo c on s.id = c.id when not matched then insert (id) values (c.id)
truncate cargo, ship restart identity cascade
truncate table only cargo continue identity restrict
copy ship to stdout
copy ship (id, name) to stdout with (format csv, header true, delimiter ';', force_quote (name))
copy (select 1) to stdout csv header

-- Tables
create table dock ()
create table if not exists public.dock (id bigserial primary key, name text not null default 'x' unique)
create temporary table dock (id int) on commit drop
create global temporary table dock (id int) on commit delete rows
create unlogged table dock (id int) with (fillfactor = 80)
create table dock (id int) with (log_autovacuum_min_duration = -1)
create table dock (id int) without oids
create table dock (id int) using heap tablespace pg_default
create table dock (id int generated always as identity (start with 5 increment by 2))
create table dock (a int, b int generated always as (a * 2) stored)
create table dock (name text collate "C" constraint short check (length(name) < 9))
create table dock (name text default 'a' collate "C")
create table dock (open boolean default 1 is distinct from 2)
create table dock (s int references ship on delete cascade on update set null deferrable initially deferred)
create table dock (s int, foreign key (s) references ship (id) match full on delete set default)
create table dock (s int, foreign key (s) references ship on delete set null (s))
create table dock (a int, b int, constraint k primary key (a) include (b), unique nulls not distinct (b))
create table dock (during int4range, exclude using gist (during with &&))
create table dock (a int, exclude (a with =))
create table dock (exclude int)
create table dock (like ship)
create table dock (like ship including defaults, depth int)
create table dock (depth int) inherits (ship)
create table dock (depth int) partition by range (depth)
create table dock partition of ship for values from (1) to (9)
create table dock as select * from ship
create table dock (a) as values (1) with no data
create table dock as table ship
alter table ship add column depth int not null default 0, add flag text
alter table if exists only ship add column if not exists depth int
alter table ship drop column if exists tons cascade, drop name
alter table ship alter tons type bigint using tons + 1
alter table ship alter column name set data type varchar(9)
alter table ship alter tons set default 1, alter name drop default
alter table ship alter tons set default case when true then 1 end
alter table ship alter tons set not null, alter name drop not null
alter table ship add depth boolean, alter depth set default true and not false
alter table ship alter id add generated by default as identity
alter table cargo alter id set increment by 2
alter table cargo alter id restart with 5
alter table ship alter tons set statistics 10
alter table ship add constraint heavy check (tons > 0) not valid
alter table ship add unique (name), drop constraint if exists heavy
alter table ship validate constraint heavy
alter table ship rename to vessel
alter table ship rename column tons to weight
alter table ship rename constraint ship_pkey to ship_key
alter table ship owner to current_user
alter table ship set schema public
alter table ship set (fillfactor = 90)
alter table ship replica identity full
alter table ship enable row level security
alter table ship force row level security
alter table ship no force row level security
alter table ship disable trigger all
alter table ship enable always trigger audit
alter table ship enable replica trigger audit
alter table ship disable rule audit
alter table ship enable rule audit
alter table ship enable replica rule audit
alter table ship no inherit cargo
alter table ship attach partition cargo for values in (1, 2)
drop table if exists cargo, dock cascade

-- Indexes, views, sequences, schemas
create index on ship (name)
create unique index if not exists by_name on ship using btree (name desc nulls last) include (tons)
create index by_name on ship (lower(name), (tons + 1)) where tons > 0
create index by_name on ship (name collate "C" text_pattern_ops)
create index by_papers on ship using gin (papers jsonb_path_ops) with (fastupdate = off)
create index by_tons on ship using brin (tons int4_bloom_ops (n_distinct_per_range = 16))
create unique index by_name on ship (name) nulls not distinct
alter index ship_pkey rename to ship_key
drop index if exists by_name, by_tons restrict
create view fleet (n) as select name from ship
create or replace temporary view fleet as values (1)
create view fleet with (security_barrier = true) as select * from ship
create view fleet as select * from ship with local check option
create recursive view fleet (n) as select 1
create materialized view fleet as select * from ship
alter view fleet rename to armada
drop view if exists fleet
drop materialized view if exists fleet
create sequence ticket as integer increment by 2 minvalue 1 no maxvalue start with 3 cache 4 cycle
create temporary sequence if not exists ticket owned by none
alter sequence if exists ticket set logged
drop sequence if exists ticket cascade
create schema if not exists port authorization current_user
create schema authorization current_user
alter schema public rename to port
drop schema if exists port cascade
comment on table ship is 'vessels'
comment on column ship.name is null
comment on extension plpgsql is 'x'
comment on constraint positive on domain weight is 'x'

-- Other objects
create type mood as enum ('calm', 'rough')
create type berth as (pier int, side text)
create type span as range (subtype = float8)
alter type mood add value if not exists 'wild' after 'rough'
alter type mood rename to weather
drop type if exists mood
create domain weight as int check (value > 0)
drop domain if exists weight
create function twice(n int) returns int language sql immutable as 'select n * 2'
create or replace function twice(int) returns int language sql return $1 * 2
create function nothing_much() returns void as $$ begin null; end $$ language plpgsql
alter function twice(int) rename to doubled
drop function if exists twice(int), thrice
drop procedure if exists unload
drop routine if exists unload
alter routine unload rename to discharge
call unload(1)
do $$ begin null; end $$
create trigger audit before update of tons on ship for each row execute function note()
drop trigger if exists audit on ship
create rule audit as on delete to ship do instead nothing
alter rule audit on ship rename to review
create policy own on ship for select to public using (tons > 0)
alter policy own on ship rename to mine
drop policy if exists own on ship
create extension if not exists plpgsql
drop extension if exists hstore cascade
create aggregate total(int) (sfunc = int4pl, stype = int)
alter aggregate total(int) rename to tally
create operator === (leftarg = int, rightarg = int, function = int4eq)
drop operator if exists === (int, int)
create operator family sizes using btree
drop operator class if exists sizes using btree
create collation plain from "C"
alter collation plain rename to simple
drop collation if exists plain
drop cast if exists (int as text)
create default conversion recode for 'LATIN1' to 'UTF8' from iso8859_1_to_utf8
drop conversion if exists recode
create access method piles type table handler heap_tableam_handler
drop access method if exists piles
create server office foreign data wrapper files options (site 'a')
alter server office version '2'
drop server if exists office
create user mapping for current_user server office
drop user mapping if exists for current_user server office
alter foreign table manifest add pages int
drop foreign table if exists manifest
drop statistics if exists spread
drop language if exists plsample
drop event trigger if exists watch
alter text search dictionary words rename to terms
drop text search configuration if exists words

-- Roles and privileges
create role pilot with login password 'x' connection limit 2 valid until '2040-01-01'
create role pilot nologin in role current_user
create user pilot
alter role pilot rename to captain
alter role pilot with nosuperuser createdb
alter role pilot set work_mem to '1MB'
alter role pilot in database postgres reset all
drop role if exists pilot, captain
drop user if exists pilot
grant select, insert on ship, cargo to public
grant all privileges on table ship to current_user with grant option
grant select on ship to public granted by current_user
grant update (tons) on ship to public
grant usage on schema public to public
grant select on all tables in schema public to public
grant usage on all sequences in schema public to public
grant execute on function lower(text) to public
grant set on parameter work_mem to public
grant alter system on parameter work_mem to public
revoke all on ship from public cascade
revoke select on ship from public granted by current_user restrict
revoke connect on database postgres from public

-- Sessions and transactions
begin isolation level repeatable read, read only
start transaction read write
commit work
end transaction
rollback and no chain
savepoint pier
rollback to savepoint pier
release pier
set transaction isolation level serializable
set transaction snapshot '00000003-00000001-1'
set session characteristics as transaction read write
set constraints all deferred
set local search_path to public, pg_catalog
set session statement_timeout = 5000
set extra_float_digits = -1
set harbour.depth = 1.5
set time zone 'UTC'
set time zone local
set local time zone -3
set names 'UTF8'
set role none
set session authorization default
reset all
reset time zone
show all
show transaction isolation level
show time zone
discard plans
prepare find (int) as select * from ship where id = $1
execute find (1)
deallocate prepare find
deallocate all
declare walk binary insensitive no scroll cursor without hold for select 1
fetch forward 2 from walk
fetch absolute 1 in walk
fetch backward all from walk
move next from walk
close all
listen arrivals
notify arrivals, 'Ada'
unlisten *
lock table ship, cargo in share row exclusive mode nowait
explain select 1
explain analyze verbose select 1
explain (costs off, format json) update ship set tons = 1
analyze ship (name)
vacuum full ship
cluster (verbose) ship using ship_pkey
cluster ship_pkey on ship
reindex table ship
