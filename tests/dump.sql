-- A schema for the round trip through pg_dump.
CREATE ROLE clerk;
CREATE DATABASE shop;
\c shop
CREATE SCHEMA sales;
CREATE SEQUENCE tickets START 100 INCREMENT 5;
CREATE SEQUENCE unused AS smallint START 7 MAXVALUE 90 CYCLE;
CREATE TABLE sales.customers (
    id serial PRIMARY KEY,
    "E-Mail" varchar(80) COLLATE "C" NOT NULL UNIQUE CHECK ("E-Mail" LIKE '%@%'),
    tier text DEFAULT 'basic',
    tags text[] DEFAULT '{}',
    extra jsonb,
    joined timestamptz(3) DEFAULT now()
);
CREATE TABLE sales.orders (
    id bigint GENERATED ALWAYS AS IDENTITY (START WITH 10 INCREMENT BY 2) PRIMARY KEY,
    customer int NOT NULL REFERENCES sales.customers ON DELETE CASCADE DEFERRABLE,
    ticket bigint DEFAULT nextval('tickets'),
    net numeric(8,2),
    gross numeric GENERATED ALWAYS AS (net * 1.2) STORED,
    is_open boolean DEFAULT true,
    scan bytea
);
ALTER TABLE sales.orders ADD CONSTRAINT modest CHECK (net < 1000) NOT VALID;
CREATE INDEX ON sales.orders (customer, net DESC NULLS LAST);
CREATE UNIQUE INDEX open_ticket ON sales.orders (ticket) INCLUDE (net) WHERE is_open;
CREATE TABLE notes (note text);
CREATE COLLATION sales.numbers (provider = icu, locale = 'en-u-kn');
COMMENT ON COLLATION sales.numbers IS '9 before 10';
CREATE TABLE files (name text COLLATE sales.numbers PRIMARY KEY, title text COLLATE "de-x-icu");
CREATE INDEX ON files (title COLLATE sales.numbers DESC);
CREATE VIEW sales.spent WITH (security_barrier) AS
    SELECT c."E-Mail", sum(o.net) AS total FROM sales.customers c JOIN sales.orders o ON o.customer = c.id GROUP BY 1;
CREATE VIEW a_few AS SELECT total FROM sales.spent WHERE total > 10;
COMMENT ON TABLE sales.orders IS 'It''s sold';
COMMENT ON COLUMN sales.orders.net IS 'Without tax';
GRANT USAGE ON SCHEMA sales TO clerk;
GRANT SELECT, INSERT ON sales.orders TO clerk WITH GRANT OPTION;
GRANT UPDATE (tier) ON sales.customers TO clerk;
ALTER DEFAULT PRIVILEGES IN SCHEMA sales GRANT SELECT ON TABLES TO clerk;
ALTER TABLE notes OWNER TO clerk;
INSERT INTO sales.customers ("E-Mail", tags, extra, joined)
    SELECT 'c' || i || '@example.com', ARRAY['a b', NULL], jsonb_build_object('n', i), '2020-01-01 12:00+02' FROM generate_series(1, 9) i;
INSERT INTO sales.orders (customer, net, scan) SELECT 1 + i % 9, i * 1.5, '\x00ff' FROM generate_series(1, 40) i;
INSERT INTO notes VALUES (E'tab\there\nand \\ Grüße'), (NULL);
