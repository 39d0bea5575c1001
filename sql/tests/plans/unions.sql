create table sensors (id int primary key, day int, name text);
insert into sensors select n, n % 30, 'sensor ' || n from generate_series(1, 200) n;

create table readings (day int, sensor int, value int, primary key (day, sensor)) partition by range (day);
create table readings_0 partition of readings for values from (0) to (10);
create table readings_1 partition of readings for values from (10) to (20);
create table readings_2 partition of readings for values from (20) to (30);
create index on readings (value);
insert into readings select n % 30, n / 30, n from generate_series(0, 5999) n;

create table posts (id int primary key, author int, created int);
create table notes (id int primary key, author int, created int);
create index on posts (author);
create index on notes (author);
create index on posts (created);
create index on notes (created);
insert into posts select n, n % 200, 2 * n from generate_series(1, 3000) n;
insert into notes select n, n % 200, 2 * n + 1 from generate_series(1, 3000) n;
create view feed as select 'post' as kind, * from posts union all select 'note', * from notes;
