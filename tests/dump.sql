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

CREATE EXTENSION citext;
CREATE EXTENSION pgcrypto WITH SCHEMA sales;
CREATE EXTENSION "uuid-ossp";
CREATE TYPE sales.status AS ENUM ('open', 'paid');
ALTER TYPE sales.status ADD VALUE 'draft' BEFORE 'open';
CREATE DOMAIN quantity AS integer DEFAULT 1 NOT NULL CHECK (VALUE > 0);
ALTER DOMAIN quantity ADD CONSTRAINT few CHECK (VALUE < 100) NOT VALID;
CREATE TYPE address AS (street varchar(40), floor quantity, states sales.status[]);
COMMENT ON TYPE address IS 'Where it goes';
COMMENT ON DOMAIN quantity IS 'At least one';
CREATE TABLE parcels (
    id uuid PRIMARY KEY DEFAULT uuid_generate_v4(),
    status sales.status DEFAULT 'draft' CHECK (status <> 'paid' OR price IS NOT NULL),
    login citext,
    seal bytea DEFAULT sales.digest('seal', 'sha256'),
    count quantity,
    counts quantity[],
    target address,
    stops address[],
    note notes,
    price money DEFAULT 1.5,
    host inet DEFAULT '10.0.0.1/8',
    net cidr,
    card macaddr,
    flags bit(3) DEFAULT B'101',
    mask varbit(8),
    weights int4range DEFAULT '[1,5)',
    sizes int8range,
    costs numrange,
    days daterange,
    slot tsrange,
    shift tstzrange,
    rule jsonpath DEFAULT '$.a ? (@ > 1)',
    place int,
    CONSTRAINT one_place UNIQUE (place) DEFERRABLE INITIALLY DEFERRED
);
CREATE UNIQUE INDEX ON parcels (lower(login), (place + 1) DESC) WHERE status = 'open';
CREATE INDEX ON parcels (status, host);
CREATE INDEX ON sales.customers (tier text_pattern_ops, (extra ->> 'n'));
ALTER TABLE sales.orders ALTER CONSTRAINT orders_customer_fkey DEFERRABLE INITIALLY DEFERRED;
INSERT INTO parcels (login, counts, target, stops, note, net, card, mask, sizes, costs, days, slot, shift, place)
    VALUES ('Ann', '{1,2}', ('Long "St"', 2, '{open,paid}'), ARRAY[('a', 1, NULL)::address], ROW('fragile'), '10.1/16', '08:00:2b:01:02:03', B'11',
        '(,9]', '[1.5,2.5]', '[2020-01-01,2020-02-01]', 'empty', '[2020-01-01 12:00+02,)', 1);
CREATE VIEW open_parcels AS SELECT id, status, (target).street FROM parcels WHERE status = 'open' AND host << '10/8' WITH LOCAL CHECK OPTION;
CREATE VIEW trend AS
    SELECT joined, count(*) OVER (ORDER BY joined RANGE BETWEEN '1 day' PRECEDING AND CURRENT ROW) AS recent FROM sales.customers;
CREATE MATERIALIZED VIEW sales.by_status AS SELECT status, sum(count) AS total FROM parcels GROUP BY status;
CREATE UNIQUE INDEX ON sales.by_status (status);
CREATE MATERIALIZED VIEW unfilled AS SELECT total FROM sales.by_status WITH NO DATA;
