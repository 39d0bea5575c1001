-- Runs twice, with :option set to shards and to fillfactor, which changes nothing. Both runs must print the same.
SET client_min_messages = error;
CREATE EXTENSION citext; CREATE EXTENSION btree_gist; CREATE EXTENSION vector;
CREATE TABLE events (
    id bigint PRIMARY KEY WITH (:option = 8), at int, kind int NOT NULL, code text UNIQUE WITH (:option = 3), tags int[], body text);
CREATE INDEX events_at ON events (at DESC) INCLUDE (kind) WITH (:option = 5);
INSERT INTO events SELECT n, nullif(n / 3, 7), n % 4, nullif('c' || n, 'c9'), ARRAY[n % 7, n % 11 + 10], 'b' FROM generate_series(1, 1500) n;
CREATE INDEX events_kind ON events (kind, at) WITH (:option = 2);
CREATE INDEX events_plain ON events (kind);
CREATE INDEX events_expr ON events ((id % 100)) WITH (:option = 64) WHERE kind = 1;
CREATE INDEX ON events USING gin (tags);
ANALYZE events;

-- One text for all rows of a query, in their order.
CREATE FUNCTION digest(query text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE line record; lines text[] := '{}';
BEGIN
    FOR line IN EXECUTE query LOOP lines := lines || line::text; END LOOP;
    RETURN cardinality(lines) || ' ' || md5(lines::text);
END $$;
CREATE VIEW answers AS SELECT query, digest(query) FROM unnest(ARRAY[
    'SELECT * FROM events WHERE id > 1200 ORDER BY id',
    'SELECT id FROM events ORDER BY id DESC LIMIT 10 OFFSET 1100',
    'SELECT id FROM events WHERE id IN (900, 3, 77, 4, 5000, 1200) ORDER BY id DESC',
    'SELECT id FROM events WHERE id BETWEEN 2.5 AND 40 AND body = ''b'' ORDER BY id',
    'SELECT id FROM events WHERE body = ''none'' ORDER BY id LIMIT 1',
    'SELECT at, id, kind FROM events ORDER BY at DESC, id LIMIT 40',
    'SELECT * FROM events WHERE at < 300 ORDER BY at, id DESC LIMIT 7 OFFSET 50',
    'SELECT id FROM events WHERE at IS NULL ORDER BY id',
    'SELECT id FROM events WHERE at IN (5, 400, 6) ORDER BY at DESC, id',
    'SELECT id FROM events WHERE (kind, at) > (1, 480) ORDER BY kind, at, id LIMIT 30',
    'SELECT id FROM events WHERE kind = 2 ORDER BY id DESC LIMIT 5',
    'SELECT id FROM events WHERE kind = 1 AND id % 100 > 90 ORDER BY id % 100, id',
    'SELECT code FROM events WHERE code LIKE ''c12%'' ORDER BY code DESC',
    'SELECT id FROM events WHERE code IN (''c5'', ''c70'', ''c600'') ORDER BY code',
    'SELECT id FROM events WHERE id < 5 OR at = 100 OR code = ''c44'' ORDER BY id',
    'SELECT id FROM events WHERE tags @> ''{3, 12}'' ORDER BY id LIMIT 5',
    'SELECT min(id), max(id), min(at), max(at), max(code) FROM events',
    'SELECT a.id, b.id FROM events a JOIN events b ON b.id = a.at WHERE a.id < 60 ORDER BY 1',
    'SELECT a.id, (SELECT max(b.id) FROM events b WHERE b.id < a.at) FROM events a WHERE a.id < 30 ORDER BY 1',
    'SELECT count(*), sum(id), sum(at) FROM events'
]) query;
TABLE answers;
SELECT id FROM events ORDER BY id DESC LIMIT 3;
SELECT md5(string_agg(id::text, ',')) FROM (SELECT id FROM events ORDER BY id) ordered;
SELECT id, code FROM events WHERE id = 7;
SELECT id FROM events WHERE code = 'c8';
SELECT id FROM events WHERE ctid = (SELECT ctid FROM events WHERE id = 12);
SET column_cache = on; SET executor = vectorized;
SELECT kind, count(*), sum(id) FROM events GROUP BY 1 ORDER BY 1;
SELECT md5(string_agg(id::text, ',')) FROM (SELECT id FROM events ORDER BY id) ordered;
RESET column_cache; RESET executor;

-- Writes, which later reads of the transaction see and its cursor does not.
BEGIN;
DECLARE newest CURSOR FOR SELECT id, at FROM events ORDER BY id DESC;
DECLARE locking CURSOR FOR SELECT id FROM events WHERE at > 100 ORDER BY at DESC, id FOR UPDATE;
FETCH 3 FROM newest;
FETCH 2 FROM locking;
UPDATE events SET body = 'current' WHERE CURRENT OF locking RETURNING id;
UPDATE events SET id = id + 2000, at = at + 1 WHERE id > 1490;
DELETE FROM events WHERE at BETWEEN 20 AND 30;
FETCH 20 FROM newest;
MOVE 1380 IN newest;
FETCH 30 FROM newest;
SELECT id FROM events ORDER BY id DESC LIMIT 12 FOR UPDATE SKIP LOCKED;
COMMIT;
INSERT INTO events (id, kind) VALUES (7, 0); -- fails
INSERT INTO events (id, kind, code) VALUES (9000, 0, 'c7'); -- fails
INSERT INTO events (id, kind) VALUES (7, 0), (9001, 1) ON CONFLICT (id) DO UPDATE SET at = -1 RETURNING id, at;
INSERT INTO events (id, kind, code) VALUES (9002, 0, 'c8') ON CONFLICT (code) DO UPDATE SET at = -2 RETURNING id;
MERGE INTO events e USING generate_series(1485, 1495) n ON e.id = n
    WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT (id, kind) VALUES (n, 3);
UPDATE events SET body = (SELECT string_agg(md5(n::text), '') FROM generate_series(1, 4000) n) WHERE id = 1300;
COPY events (id, kind) FROM STDIN;
9100	1
9101	2
\.
CREATE UNIQUE INDEX ON events (kind, (id / 10000), (id IN (1, 5))) WITH (:option = 4) WHERE id IN (1, 5); -- fails

-- Schema changes, also online ones.
ALTER TABLE events SPLIT AT VALUES (700);
ALTER INDEX events_at SPLIT AT VALUES (200);
TABLE answers;
ALTER INDEX events_pkey SET (:option = 3);
ALTER INDEX events_at RESET (:option);
SET online_schema_change_min_size = 0;
ALTER INDEX events_plain SET (:option = 4);
ALTER TABLE events ALTER at TYPE bigint;
TABLE answers;
BEGIN;
ALTER INDEX events_pkey RESET (:option);
INSERT INTO events (id, kind) VALUES (9200, 2);
ALTER INDEX events_code_key SET (:option = 7);
COMMIT;
RESET online_schema_change_min_size;
ALTER TABLE events DROP CONSTRAINT events_pkey, ADD PRIMARY KEY (id) WITH (:option = 16);
REINDEX INDEX events_kind;
TABLE answers;
DROP VIEW answers;
DROP TABLE events;
UNDROP TABLE events;
SELECT id FROM events ORDER BY id DESC LIMIT 3;

-- Equal values with different spellings are one key.
CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TABLE spelled (
    n numeric PRIMARY KEY WITH (:option = 64), c citext UNIQUE WITH (:option = 64), t text COLLATE caseless UNIQUE WITH (:option = 64),
    f float8, UNIQUE NULLS NOT DISTINCT (f) WITH (:option = 64));
INSERT INTO spelled VALUES (1.0, 'a', 'a', 0), (2, 'b', 'B', NULL), (3, 'C', 'c', 1);
INSERT INTO spelled VALUES (1.00, 'x', 'x', 5); -- fails
INSERT INTO spelled VALUES (5, 'A', 'x', 5); -- fails
INSERT INTO spelled VALUES (5, 'x', 'A', 5); -- fails
INSERT INTO spelled VALUES (5, 'x', 'x', '-0'); -- fails
INSERT INTO spelled VALUES (5, 'x', 'x', NULL); -- fails
SELECT * FROM spelled WHERE n = 1.000 AND c = 'A' AND t = 'A';
SELECT t FROM spelled ORDER BY t DESC;

-- Foreign keys to a sharded key, and from the prefix of one.
CREATE TABLE parents (id int PRIMARY KEY WITH (:option = 4), name text UNIQUE WITH (:option = 4));
CREATE TABLE children (
    parent int REFERENCES parents ON DELETE CASCADE ON UPDATE CASCADE, n int, name text REFERENCES parents (name) ON DELETE SET NULL,
    PRIMARY KEY (parent, n) WITH (:option = 4));
CREATE INDEX ON children (name, n) WITH (:option = 4);
INSERT INTO parents SELECT n, 'p' || n FROM generate_series(1, 5) n;
INSERT INTO children SELECT p, n, 'p' || (1 + n % 5) FROM generate_series(1, 5) p, generate_series(1, 6) n;
INSERT INTO children VALUES (6, 1, NULL); -- fails
INSERT INTO children VALUES (1, 7, 'p6'); -- fails
UPDATE parents SET name = 'other' WHERE id = 4; -- fails
DELETE FROM parents WHERE id = 2;
UPDATE parents SET id = 30 WHERE id = 3;
SELECT * FROM children ORDER BY parent, n;
SELECT n FROM children WHERE parent = 30 ORDER BY n DESC LIMIT 2;
ALTER TABLE children ADD FOREIGN KEY (n) REFERENCES parents NOT VALID;

-- Deferred uniqueness, and indexes that hold row keys.
CREATE TABLE seats (
    id int PRIMARY KEY WITH (:option = 4), place int UNIQUE WITH (:option = 4) DEFERRABLE INITIALLY DEFERRED, during int4range, v vector(2),
    EXCLUDE USING gist (during WITH &&));
INSERT INTO seats SELECT n, n, int4range(10 * n, 10 * n + 5), ARRAY[n, 0] FROM generate_series(1, 20) n;
CREATE INDEX ON seats USING hnsw (v vector_l2_ops);
BEGIN;
UPDATE seats SET place = 2 WHERE id = 1;
SELECT id FROM seats WHERE place <= 3 ORDER BY place, id;
UPDATE seats SET place = 1 WHERE id = 2;
COMMIT;
UPDATE seats SET place = 5 WHERE id = 6; -- fails
INSERT INTO seats VALUES (21, 21, '[32,33)'); -- fails
INSERT INTO seats VALUES (22, 22, NULL, '[7.2,0]');
SELECT id FROM seats ORDER BY v <-> '[7.3,0]' LIMIT 3;

-- Partitions, of which one has other shards than its parent.
CREATE TABLE parted (id int, at int, PRIMARY KEY (id) WITH (:option = 4)) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (50);
CREATE TABLE high (at int, id int PRIMARY KEY);
ALTER TABLE parted ATTACH PARTITION high FOR VALUES FROM (50) TO (200);
CREATE INDEX parted_at ON parted (at) WITH (:option = 3);
INSERT INTO parted SELECT n, 100 - n FROM generate_series(1, 99) n;
UPDATE parted SET id = id + 100 WHERE id < 4;
SELECT id FROM parted WHERE id < 53 ORDER BY id DESC LIMIT 6;
ALTER INDEX parted_pkey SET (:option = 5);
ALTER INDEX parted_at SET (:option = 2);
SELECT * FROM parted ORDER BY at DESC LIMIT 6;
SELECT * FROM parted ORDER BY id DESC LIMIT 6;
TRUNCATE parted;
SELECT max(id) FROM parted;
