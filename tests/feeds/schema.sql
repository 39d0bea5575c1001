-- The tables of both ends. changes.sql changes them.
create type mood as enum ('sad', 'glad');
create domain positive as int check (value > 0);
create table plain (id int primary key, a text, b int, twice int generated always as (b * 2) stored);
create table outbox (id bigint generated always as identity primary key, payload jsonb);
create table keyless (a numeric, b json, c text);
alter table keyless replica identity full;
create table by_index (id int primary key, code text not null, note text);
create unique index by_code on by_index (code);
alter table by_index replica identity using index by_code;
create table typed (id positive primary key, m mood, ms mood[], at timestamptz, d date, f float8, i interval, raw bytea,
    v varchar(5), n numeric(6, 2));
create table parted (id int, region text, v int, primary key (id, region)) partition by list (region);
create table parted_a partition of parted for values in ('a');
create table parted_b (v int, region text not null, id int not null);
alter table parted attach partition parted_b default;
create table parent (id int primary key, rank int unique deferrable);
create table child (id int primary key, parent int references parent on update cascade on delete cascade);
create table base (id int primary key, v text);
create table derived (primary key (id), more int) inherits (base);
