-- What format 8 can store and earlier ones cannot, and definitions that keep their meaning through later changes.
CREATE DATABASE bound;
\c bound
CREATE TABLE hashed (k int[], j jsonb) PARTITION BY HASH (k, j);
CREATE TABLE hashed0 PARTITION OF hashed FOR VALUES WITH (modulus 2, remainder 0);
CREATE TABLE hashed1 PARTITION OF hashed FOR VALUES WITH (modulus 2, remainder 1);
INSERT INTO hashed SELECT ARRAY[n], to_jsonb(n) FROM generate_series(1, 20) n;
CREATE TABLE job (id int PRIMARY KEY, owner text);
INSERT INTO job VALUES (1, 'ann'), (2, 'bob');
CREATE FUNCTION owned(who text) RETURNS bigint STABLE RETURN (SELECT min(id) FROM job WHERE owner = who);
ALTER TABLE job ADD who text DEFAULT 'bob';
CREATE FUNCTION pick(a int, b int DEFAULT 2) RETURNS int IMMUTABLE RETURN a - b;
CREATE VIEW picked AS SELECT pick(9);
CREATE FUNCTION pick(a int) RETURNS int IMMUTABLE RETURN -1;
CREATE SEQUENCE counter;
SELECT nextval('counter'), setval('counter', 500), pg_advisory_lock(1);
BEGIN;
LOCK job;
COMMIT;
CREATE TABLE country (code text PRIMARY KEY) WITH (read_mostly = on);
CREATE TABLE visit (country text REFERENCES country) PARTITION BY LIST (country) WITH (leader_localities = 'region=eu');
CREATE TABLE visit_other PARTITION OF visit DEFAULT;
INSERT INTO country VALUES ('fr');
INSERT INTO visit VALUES ('fr');
CREATE STATISTICS job_owners (ndistinct, mcv) ON owner, who FROM job;
ANALYZE job;
CREATE EXTENSION earthdistance CASCADE;
CREATE EXTENSION ltree;
CREATE EXTENSION intarray;
CREATE TYPE floatrange AS RANGE (subtype = float8);
CREATE TABLE keyed (free int4multirange, card macaddr8, path ltree, span floatrange, PRIMARY KEY (free, card, path, span), EXCLUDE USING gist (span WITH -|-));
INSERT INTO keyed VALUES ('{[1,2),[5,)}', '08002b0102030405', 'a.b', '[1.5,2)');
CREATE TABLE drawn AS SELECT point '1,2', line '{1,2,3}', lseg '0,0,1,1', box '0,0,1,1', path '[(0,0),(1,1)]', polygon '0,0,1,1,2,0', circle '1,2,3',
    xml '<a/>', cube '(1,2),(3,4)', lquery '*.a', ltxtquery 'a & b', query_int '1 | 2', floatmultirange '{[1,2]}';
CREATE TABLE task (job int, owner text, UNIQUE (job, owner));
CREATE TABLE step (job int, owner text, FOREIGN KEY (job, owner) REFERENCES task (job, owner) ON DELETE SET NULL (owner));
INSERT INTO task VALUES (1, 'ann');
INSERT INTO step TABLE task;
CREATE TABLE animal (name text, CHECK (name <> '') NO INHERIT);
CREATE TABLE bird (wings int PRIMARY KEY WITH (fillfactor = 70)) INHERITS (animal);
INSERT INTO bird VALUES ('', 2);
CREATE TABLE seen AS SELECT xmin AS version, ctid AS place FROM bird;
CREATE COLLATION any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TABLE member (
    name text COLLATE any_case CONSTRAINT named NOT NULL UNIQUE,
    age int CHECK (age > 17) NOT ENFORCED,
    months int GENERATED ALWAYS AS (age * 12) VIRTUAL
);
INSERT INTO member VALUES ('Ann', 3);
CREATE TYPE size AS ENUM ('small', 'large');
CREATE FUNCTION litres(size) RETURNS int IMMUTABLE RETURN CASE WHEN $1 = 'small' THEN 1 ELSE 5 END;
CREATE CAST (size AS int) WITH FUNCTION litres(size);
CREATE FUNCTION near(int, int) RETURNS boolean IMMUTABLE RETURN abs($1 - $2) <= 1;
CREATE OPERATOR === (LEFTARG = int, RIGHTARG = int, FUNCTION = near);
CREATE VIEW fits AS SELECT 'large'::size::int === 4 AS fits, JSON_VALUE('{"a": 7}', '$.a' RETURNING int) AS a;
CREATE TABLE lease (flat int4range, term int4range, PRIMARY KEY (flat, term WITHOUT OVERLAPS));
CREATE TABLE sublet (flat int4range, term int4range, FOREIGN KEY (flat, PERIOD term) REFERENCES lease);
INSERT INTO lease VALUES ('[1,1]', '[1,3)'), ('[1,1]', '[3,5)');
GRANT MAINTAIN ON lease TO PUBLIC;
CREATE TABLE cart (ends timestamptz PRIMARY KEY) WITH (ttl_expiration_expression = 'ends');
-- Until its first job has run.
SELECT pg_sleep(4);
ALTER TABLE cart SET (ttl_pause = true);
INSERT INTO cart VALUES ('epoch');
CREATE EXTENSION vector;
CREATE TABLE embedded (v vector(2) PRIMARY KEY, h halfvec(2), s sparsevec(9) UNIQUE);
INSERT INTO embedded VALUES ('[1,-2.5]', '[0.1,2]', '{2:-1,9:3}/9');
CREATE TABLE near AS SELECT n, (ARRAY[n % 20, n / 20] || array_fill(1, ARRAY[128]))::vector(130) AS v FROM generate_series(0, 399) n;
INSERT INTO near VALUES (-1, NULL);
CREATE INDEX ON near USING hnsw (v vector_l2_ops);
CREATE TABLE fed (at pg_lsn, operator regoperator);
ALTER TABLE fed REPLICA IDENTITY FULL;
CREATE PUBLICATION fed FOR TABLE fed WHERE (at > '0/1') WITH (publish = 'insert, delete');
CREATE SUBSCRIPTION idle CONNECTION 'host=127.0.0.1 port=1' PUBLICATION other WITH (connect = false);
-- The slot must outlast the stored directory.
ALTER SYSTEM SET slot_lag_max = '36500d';
SELECT pg_create_logical_replication_slot('fed', 'pgoutput');
INSERT INTO fed VALUES ('A/B', '+(int, int)');
BEGIN;
INSERT INTO bird VALUES ('moth', 4);
PREPARE TRANSACTION 'moth';
