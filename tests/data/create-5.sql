-- What format 5 can store and earlier ones cannot.
CREATE DATABASE typed;
\c typed
CREATE EXTENSION citext;
CREATE TYPE mood AS ENUM ('sad', 'glad');
ALTER TYPE mood ADD VALUE 'calm' BEFORE 'glad';
CREATE DOMAIN few AS int DEFAULT 1 CHECK (VALUE < 5);
CREATE TYPE pair AS (m mood, n few);
CREATE COLLATION numbers (provider = icu, locale = 'en-u-kn');
CREATE TABLE things (
    name text COLLATE numbers PRIMARY KEY, m mood, n few, p pair[], login citext UNIQUE DEFERRABLE INITIALLY DEFERRED, host inet,
    net cidr, card macaddr, bits varbit, price money, span numrange, days daterange, doc jsonb, path jsonpath
);
CREATE INDEX ON things (m, host, net, card, bits, price, span, days, doc, p);
CREATE UNIQUE INDEX ON things (upper(name));
INSERT INTO things VALUES
    ('a10', 'calm', 2, '{"(glad,4)"}', 'Ann', '::1', '10.1/16', '08:00:2b:01:02:03', B'101', 1.5, '[1.50,)', '[2020-01-01,2020-01-02]', '{"a": [1]}', '$.a[*]');
INSERT INTO things (name, m) VALUES ('a9', 'glad');
CREATE VIEW calm AS SELECT name, m FROM things WHERE m = 'calm' WITH CHECK OPTION;
CREATE MATERIALIZED VIEW moods AS SELECT max(m) AS best FROM things;
CREATE TEMPORARY TABLE scratch AS SELECT 1;
