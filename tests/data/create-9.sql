-- What format 9 can store and earlier ones cannot.
\c shanghai
CREATE DATABASE guarded;
\c guarded
CREATE ROLE team;
CREATE ROLE lead;
CREATE ROLE ann;
GRANT team TO lead WITH ADMIN OPTION;
GRANT team TO ann GRANTED BY lead;
GRANT team TO ann WITH SET FALSE;
ALTER ROLE lead IN DATABASE guarded SET trusted_owner = on;
ALTER SYSTEM SET max_prepared_transactions = 50;
CREATE TABLE called (function regprocedure, operator regoperator);
INSERT INTO called VALUES ('uuidv7()', '~=(polygon, polygon)');
CREATE TABLE terms (term interval PRIMARY KEY, id uuid DEFAULT uuid_in(md5('a')::cstring));
INSERT INTO terms VALUES ('infinity'), ('-infinity');
GRANT TRIGGER ON called TO ann;
SET ROLE ann;
CREATE TRIGGER unchanged BEFORE UPDATE ON called FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
RESET ROLE;
CREATE TABLE stays (room int4range, stay int4range, guest text, EXCLUDE USING gist (room WITH =, stay WITH &&)) PARTITION BY LIST (room);
CREATE TABLE other_stays PARTITION OF stays DEFAULT;
INSERT INTO stays VALUES ('[1,2)', '[1,5)');
ALTER TABLE stays ADD NOT NULL guest NOT VALID;
CREATE TABLE places AS SELECT ctid AS place FROM terms;
CREATE UNLOGGED TABLE scratch (a int);
BEGIN;
CREATE TABLE swept AS SELECT repeat('x', 2000) FROM generate_series(1, 2000);
ROLLBACK;
SELECT pg_sleep(2);
CREATE SUBSCRIPTION mirrored CONNECTION 'host=127.0.0.1 port=1' PUBLICATION other WITH (connect = false, mirror = true);
CREATE TABLE wide AS SELECT repeat('x', 100000) v FROM generate_series(1, 40);
ALTER TABLE wide REPLICA IDENTITY FULL;
CREATE PUBLICATION wide FOR TABLE wide;
SELECT pg_create_logical_replication_slot('wide', 'pgoutput');
BEGIN;
DELETE FROM wide;
PREPARE TRANSACTION 'wide';
