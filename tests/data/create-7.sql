-- What format 7 can store and earlier ones cannot.
CREATE DATABASE app;
\c app
CREATE EXTENSION pg_trgm;
CREATE EXTENSION hstore;
CREATE EXTENSION btree_gist;
CREATE TABLE posts (id int PRIMARY KEY, title text, tags text[], data jsonb, extra hstore, alert tsquery,
    language regconfig DEFAULT 'english', words tsvector GENERATED ALWAYS AS (to_tsvector('english', title)) STORED);
CREATE INDEX ON posts USING gin (words);
CREATE INDEX ON posts USING gin (title gin_trgm_ops);
CREATE INDEX ON posts USING gin (tags, extra);
CREATE INDEX ON posts USING gin (data jsonb_path_ops);
CREATE INDEX ON posts USING gin ((data -> 'more'));
CREATE TABLE changes (post int, operation text) PARTITION BY LIST (operation);
CREATE TABLE inserts PARTITION OF changes FOR VALUES IN ('INSERT') PARTITION BY HASH (post);
CREATE TABLE inserts_0 PARTITION OF inserts FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE inserts_1 PARTITION OF inserts FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE others PARTITION OF changes DEFAULT PARTITION BY RANGE (post);
CREATE TABLE others_low PARTITION OF others FOR VALUES FROM (MINVALUE) TO (1000);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = public AS
    $$BEGIN INSERT INTO changes VALUES (NEW.id, TG_OP); RETURN NULL; END$$;
CREATE TRIGGER audit AFTER INSERT OR UPDATE OF title ON posts FOR EACH ROW WHEN (NEW.id <= 20) EXECUTE FUNCTION audit();
CREATE FUNCTION times(a bigint, b int DEFAULT 2) RETURNS bigint IMMUTABLE RETURN a * b;
CREATE AGGREGATE product(int) (SFUNC = times, STYPE = bigint, INITCOND = '1');
CREATE PROCEDURE retitle(post int, new_title text) LANGUAGE sql AS 'UPDATE posts SET title = new_title WHERE id = post';
REVOKE EXECUTE ON PROCEDURE retitle FROM PUBLIC;
INSERT INTO posts SELECT g, CASE WHEN g % 100 = 0 THEN 'running foxes' ELSE 'note ' || g END, ARRAY['t' || g % 50],
    jsonb_build_object('n', g % 60, 'more', jsonb_build_object('k' || g % 75, 1)), hstore('h' || g % 150, 'v'), 'a <-> b:*'
    FROM generate_series(1, 300) g;
ALTER TABLE posts ENABLE ROW LEVEL SECURITY;
CREATE POLICY early ON posts USING (times(id) < 10);
CREATE TABLE bookings (room int, during int4range, EXCLUDE USING gist (room WITH =, during WITH &&));
INSERT INTO bookings VALUES (1, '[1,5)');
