create extension pg_trgm;
create extension btree_gin;
create table documents (id int primary key, owner int, data jsonb, tags text[], title text, during int4range, is_open bool);
insert into documents
select i, i % 100, jsonb_build_object('k', i), array['t' || i], 'n' || i, int4range(i, i + 3), i % 2 = 0
from generate_series(1, 1000) i;
create index by_data on documents using gin (data jsonb_path_ops);
create index by_tags on documents using gin (owner, tags);
create index by_words on documents using gin (to_tsvector('english', title));
create index by_trigrams on documents using gin (title gin_trgm_ops);
create index by_title on documents using hash (title);
create table posts (id int primary key, created int, tags text[]);
insert into posts select i, i, array['rare' || i, 'common' || i % 4] from generate_series(1, 5000) i;
create index by_creation on posts (created);
create index by_post_tags on posts using gin (tags);
create index by_time on documents using gist (during) where is_open;
