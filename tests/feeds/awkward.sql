-- Rows that a plain subscription cannot take, in one direction or the other.
create function doubled(int) returns int immutable return $1 * 2;
create function is_fine(int) returns bool immutable language plpgsql as 'begin return doubled($1) > 0; end';
create domain amount as int;
create table checked (n int check (is_fine(n)), d amount, fine bool generated always as (is_fine(n)) stored, id serial primary key);
insert into checked values (1, -1);
alter table checked add check (n > 5) not valid;
alter domain amount add check (value > 0) not valid;

-- These names need quotes only in PostgreSQL, and these types have no equality.
create table "json" (n int, "json" json, many json[], x xml, p point, b box);
insert into "json" select n, '{"a":  1}', '{1}', '<a/>', '(0.1,2)', '(0,0),(1,1)' from generate_series(1, 2) n;
create table "system_user" as select 1 as "system_user";
create sequence "json_array";
select setval('json_array', 5);
create materialized view "json_table" as select count(*) from "json";
create view counted as table "json_table";

create role "Ann Lee";
create type pair as (class regclass, types regtype[]);
create table naming (class regclass, role regrole, routine regprocedure, schemas regnamespace[], pair pair);
insert into naming values ('json', '"Ann Lee"', 'doubled(int)', '{public}', '(checked,{amount})');
