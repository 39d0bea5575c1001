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
CREATE TABLE files (size int, name text COLLATE sales.numbers PRIMARY KEY, title text COLLATE "de-x-icu");
ALTER TABLE files DROP size;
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

CREATE FUNCTION sales.with_tax(net numeric, rate numeric DEFAULT 0.2) RETURNS numeric
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE COST 5 AS 'SELECT net * (1 + rate)';
CREATE FUNCTION sales.with_tax(VARIADIC nets int[]) RETURNS numeric LANGUAGE sql AS 'SELECT sum(n) * 1.2 FROM unnest(nets) n';
CREATE FUNCTION twice(n int) RETURNS int LANGUAGE sql IMMUTABLE RETURN n * 2;
CREATE FUNCTION count_notes() RETURNS bigint LANGUAGE sql STABLE BEGIN ATOMIC SELECT count(*) FROM notes; END;
CREATE FUNCTION ends(anyarray, OUT first anyelement, OUT last anyelement) LANGUAGE sql AS 'SELECT $1[1], $1[cardinality($1)]';
CREATE FUNCTION parcels_in(wanted sales.status DEFAULT 'open', "Label" text DEFAULT NULL) RETURNS SETOF parcels
    LANGUAGE sql STABLE ROWS 10 AS 'SELECT * FROM public.parcels WHERE status = wanted';
CREATE FUNCTION totals(least_count quantity) RETURNS TABLE (customer int, total numeric)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = sales, "$user" SET lock_timeout = 500 AS $$
BEGIN
    RETURN QUERY SELECT o.customer, sum(net) FROM orders o GROUP BY 1 HAVING count(*) >= least_count; -- $function$
END $$;
CREATE PROCEDURE add_note(note text, INOUT total bigint DEFAULT 0) LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO notes VALUES (note);
    total := count_notes();
END $$;
CREATE PROCEDURE archive(n int) LANGUAGE sql BEGIN ATOMIC
    INSERT INTO notes SELECT login FROM parcels WHERE count = twice(n)::quantity;
    DELETE FROM parcels WHERE count = twice(n);
END;
CREATE FUNCTION with_comma(text, text) RETURNS text LANGUAGE sql IMMUTABLE AS $$ SELECT concat_ws(', ', $1, $2) $$;
CREATE AGGREGATE listed(text) (SFUNC = with_comma, STYPE = text);
CREATE AGGREGATE sales.gross(int) (SFUNC = array_append, STYPE = int[], INITCOND = '{}', FINALFUNC = sales.with_tax);
COMMENT ON FUNCTION twice IS 'Doubles';
COMMENT ON AGGREGATE listed(text) IS 'With commas';
REVOKE EXECUTE ON FUNCTION totals FROM PUBLIC;
GRANT EXECUTE ON FUNCTION totals TO clerk;
ALTER PROCEDURE add_note OWNER TO clerk;
CREATE VIEW a_list AS SELECT listed(login::text) AS logins FROM parcels_in();
CREATE TABLE audits (
    n int DEFAULT twice(2) CHECK (twice(n) < 100),
    notes bigint DEFAULT count_notes(),
    doubled int GENERATED ALWAYS AS (twice(n)) STORED
);
CREATE INDEX ON audits (twice(n));

CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.audits DEFAULT VALUES; RETURN NEW; END';
CREATE TRIGGER changed BEFORE UPDATE OF net, is_open ON sales.orders
    FOR EACH ROW WHEN (OLD.net IS DISTINCT FROM NEW.net AND NEW.net > 0) EXECUTE FUNCTION audit('it''s', 2);
CREATE TRIGGER "All rows" AFTER UPDATE ON sales.orders REFERENCING OLD TABLE AS gone NEW TABLE AS come EXECUTE FUNCTION audit();
CREATE TRIGGER emptied AFTER TRUNCATE OR DELETE ON notes EXECUTE FUNCTION audit();
CREATE TRIGGER unchanged BEFORE UPDATE ON notes FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT OR UPDATE ON notes DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION audit();
CREATE TRIGGER diverted INSTEAD OF INSERT ON a_few FOR EACH ROW EXECUTE FUNCTION audit();
ALTER TABLE notes DISABLE TRIGGER emptied, ENABLE REPLICA TRIGGER unchanged;
ALTER TABLE sales.orders ENABLE ALWAYS TRIGGER changed;
COMMENT ON TRIGGER changed ON sales.orders IS 'For the auditors';
CALL add_note('audited');

CREATE EXTENSION pg_trgm WITH SCHEMA sales;
CREATE EXTENSION btree_gin;
CREATE EXTENSION btree_gist;
CREATE EXTENSION hstore;
CREATE EXTENSION unaccent;
CREATE TABLE articles (id int, title text, words tsvector, wanted tsquery, labels hstore, extra jsonb, tags text[]);
CREATE TRIGGER words BEFORE INSERT OR UPDATE ON articles
    FOR EACH ROW EXECUTE FUNCTION tsvector_update_trigger(words, 'pg_catalog.english', title);
CREATE INDEX ON articles USING gin (extra jsonb_path_ops);
CREATE INDEX ON articles USING gin (id, tags) WHERE id > 0;
CREATE INDEX ON articles USING gin (title sales.gin_trgm_ops);
CREATE INDEX ON articles USING gin (to_tsvector('english', title));
CREATE INDEX ON articles USING gin (labels);
CREATE INDEX ON articles ((labels -> 'size'));
CREATE VIEW about_shoes AS SELECT id FROM articles WHERE title OPERATOR(sales.%) 'shoes' OR words @@ to_tsquery('simple', 'shoe');
CREATE INDEX ON articles USING gist (words);
CREATE INDEX ON articles USING hash (title);
CREATE INDEX ON articles USING brin (id);
INSERT INTO articles VALUES (1, 'Running shoes', NULL, 'run & !walk:*', 'size=>9, "a b"=>NULL', '{"a": [1]}', '{x}');
CREATE TABLE bookings (
    room int,
    first date,
    last date,
    is_cancelled bool,
    EXCLUDE USING gist (room WITH =, daterange(first, last) WITH &&) WHERE (NOT is_cancelled) DEFERRABLE
);

ALTER TABLE sales.orders ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE POLICY own ON sales.orders USING (customer IN (SELECT id FROM sales.customers WHERE "E-Mail" = current_user));
CREATE POLICY small ON sales.orders AS RESTRICTIVE FOR UPDATE TO clerk USING (is_open) WITH CHECK (sales.with_tax(net) < 100);
COMMENT ON POLICY small ON sales.orders IS 'Clerks change small orders';

CREATE TABLE visits (
    id int,
    day date,
    customer int REFERENCES sales.customers,
    seconds int DEFAULT 1 CHECK (seconds > 0),
    PRIMARY KEY (id, day)
) PARTITION BY RANGE (day);
CREATE TABLE early_visits PARTITION OF visits FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
CREATE TABLE other_visits PARTITION OF visits DEFAULT;
CREATE TABLE visits_2020 PARTITION OF visits FOR VALUES FROM ('2020-01-01') TO ('2021-01-01') PARTITION BY HASH (id);
CREATE TABLE visits_2020_a PARTITION OF visits_2020 FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE sales.visits_2020_b PARTITION OF visits_2020 FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE INDEX ON visits (customer);
CREATE TRIGGER visited AFTER DELETE ON visits FOR EACH ROW EXECUTE FUNCTION audit();
ALTER TABLE early_visits DISABLE TRIGGER visited;
INSERT INTO visits SELECT i, date '2019-10-01' + i * 30, 1 FROM generate_series(1, 20) i;
CREATE TABLE cities (country text) PARTITION BY LIST (lower(country));
CREATE TABLE nordic_cities PARTITION OF cities FOR VALUES IN ('no', 'se', NULL);

CREATE TYPE floatrange AS RANGE (subtype = float8, multirange_type_name = floatranges);
CREATE TABLE plots (sizes floatranges, size floatrange, outline polygon, corners box[], deed xml, EXCLUDE USING gist (size WITH -|-));
INSERT INTO plots VALUES ('{[1,2],[3,4]}', '[1.5,2)', '(0,0),(1,1),(2,0)', '{(1,1),(0,0);(3,3),(2,2)}', '<deed/>');
CREATE VIEW ring AS WITH RECURSIVE r (n) AS (SELECT 0 UNION ALL SELECT (n + 1) % 3 FROM r) CYCLE n SET is_cycle USING path SELECT n FROM r;

CREATE COLLATION any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TABLE handles (handle text COLLATE any_case PRIMARY KEY);
INSERT INTO handles VALUES ('Ann');
CREATE TYPE urgency AS ENUM ('low', 'high');
CREATE CAST (varchar AS urgency) WITH INOUT AS IMPLICIT;
CREATE FUNCTION urgency_level(urgency) RETURNS int LANGUAGE sql IMMUTABLE AS $$ SELECT CASE $1 WHEN 'low' THEN 1 ELSE 2 END $$;
CREATE CAST (urgency AS int) WITH FUNCTION urgency_level(urgency);
COMMENT ON CAST (urgency AS int) IS 'From one';
CREATE FUNCTION is_near(int, int) RETURNS boolean LANGUAGE sql IMMUTABLE AS 'SELECT abs($1 - $2) <= 1';
CREATE OPERATOR sales.~=~ (LEFTARG = int, RIGHTARG = int, FUNCTION = is_near, COMMUTATOR = OPERATOR(sales.~=~), RESTRICT = eqsel, JOIN = eqjoinsel);
COMMENT ON OPERATOR sales.~=~ (int, int) IS 'At most one apart';
CREATE TABLE chores (id int, priority urgency);
CREATE VIEW near_chores AS SELECT id FROM chores WHERE priority::int OPERATOR(sales.~=~) id;
