-- regclass and the other aliases of oid have names as their text, in COPY and at any depth.
create role "Ann Lee";
create schema "My Schema";
create table "My Schema".t ();
create function f(int) returns int return 1;
create domain relation as regclass;
create type pair as (class relation, types regtype[], n numeric(3, 1));
create table naming (a regclass, b regrole, c regnamespace, d regproc, e regprocedure, f regoperator, g relation[],
    h pair default '(pg_class,{int4},1)', i pair[]);
copy naming from stdin (delimiter '|');
"My Schema".t|"Ann Lee"|"My Schema"|f|f(int4)|+(int4,int4)|[2:3]={public.naming,NULL}|(naming,"{pair,int4}",1)|{"(naming,,)",NULL}
-|-|PUBLIC|-|-|0|{}|(4000000000,{},)|\N
\.
copy naming (a, h) from stdin (format csv, on_error ignore);
naming,"(naming,,)"
missing,
naming,"(missing,,)"
\.
copy naming (a) from stdin;
missing
\.
copy naming to stdout;
copy (select row(a, array[row(b)]) from naming) to stdout (format csv);
select n, n::text, b::text, c::text, b::text::regrole, h::text::pair from naming n;
select '(missing,,)'::pair;
select pg_get_expr(adbin, adrelid) from pg_attrdef;
set search_path = '';
copy public.naming (a, d, h) to stdout;
