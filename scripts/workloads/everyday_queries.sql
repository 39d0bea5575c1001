-- Reads of a few rows

-- name: ping
SELECT 1;

-- name: user_by_id
SELECT * FROM users WHERE id = :user LIMIT 1;

-- name: item_by_slug
SELECT * FROM items WHERE slug = :slug;

-- name: session_by_key
SELECT * FROM sessions WHERE expires > now() AND key = :session LIMIT 21;

-- name: item_with_owner
SELECT i.*, u.* FROM items i JOIN users u ON u.id = i.owner_id WHERE i.id = :item LIMIT 21;

-- name: comments_with_authors
SELECT c.id, c.body, u.name FROM comments c LEFT JOIN users u ON u.id = c.author_id WHERE c.item_id = :item ORDER BY c.id;

-- name: count_by_owner
SELECT count(*) FROM items WHERE owner_id = :user AND state = 'closed';

-- name: newest_of_owner
SELECT id, slug, state FROM items WHERE owner_id = :user ORDER BY created DESC LIMIT 20;

-- name: users_in_list
SELECT * FROM users WHERE id IN (:users) ORDER BY id;

-- name: comments_of_items
SELECT * FROM comments WHERE item_id = ANY (:items::uuid[]) ORDER BY id;

-- name: latest_position
SELECT max(created) FROM items WHERE state = 'open';

-- name: read_in_a_block
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT name FROM users WHERE id = :user;
SELECT slug FROM items WHERE id = :item;
COMMIT;

-- name: ancestors
WITH RECURSIVE up AS (
    SELECT * FROM folders WHERE id = :folder UNION ALL SELECT f.* FROM folders f JOIN up ON f.id = up.parent_id
) SELECT id, name FROM up ORDER BY id;

-- name: read_one_partition
SELECT sensor, value FROM readings WHERE day = :day AND sensor < 20 ORDER BY sensor;

-- Reads of many rows

-- name: any_of_1000
SELECT count(*), sum(views), max(slug COLLATE "C") FROM items WHERE n = ANY (:numbers::bigint[]);

-- name: any_of_subquery
SELECT count(*), max(owner_id) FROM items WHERE n = ANY (ARRAY(SELECT :early_n::bigint + 7 * g FROM generate_series(1, 250) g));

-- name: newest_with_tag
SELECT id, slug FROM items WHERE tags @> :tag::text[] ORDER BY created DESC LIMIT 20;

-- name: json_filter
SELECT count(*) FROM items WHERE doc -> 'who' ->> 'name' = :name;

-- name: send_50000_rows
SELECT * FROM items WHERE n >= :early_n ORDER BY n LIMIT 50000;

-- name: page_by_offset
SELECT id, slug FROM items WHERE state = 'open' ORDER BY created DESC LIMIT 25 OFFSET 2000;

-- name: search_names
SELECT id, name FROM users WHERE lower(name) LIKE :prefix OR full_name ILIKE :prefix ORDER BY id LIMIT 20;

-- name: counts_by_state
SELECT state, count(*) FROM items WHERE owner_id IN (:users) GROUP BY state ORDER BY state;

-- name: counts_in_select_list
SELECT i.slug, (SELECT count(*) FROM comments c WHERE c.item_id = i.id) FROM items i WHERE i.owner_id = :user ORDER BY i.n;

-- name: nested_json
SELECT json_agg(json_build_object(
    'slug', i.slug, 'doc', i.doc, 'comments', (SELECT json_agg(c.body ORDER BY c.id) FROM comments c WHERE c.item_id = i.id)
) ORDER BY i.n) FROM items i WHERE i.owner_id = :user;

-- name: latest_of_each
SELECT u.name, newest.slug FROM users u
LEFT JOIN LATERAL (SELECT slug FROM items WHERE owner_id = u.id ORDER BY created DESC LIMIT 3) newest ON true
WHERE u.id IN (:users) ORDER BY u.id, newest.slug COLLATE "C";

-- name: without_comments
SELECT slug FROM items i WHERE owner_id = :user AND NOT EXISTS (SELECT FROM comments WHERE item_id = i.id) ORDER BY n;

-- name: descendants
WITH RECURSIVE down AS (
    SELECT id FROM folders WHERE id = :branch UNION SELECT f.id FROM folders f JOIN down ON f.parent_id = down.id
) SELECT count(*) FROM down;

-- name: join_on_rows
SELECT count(*) FROM left_pairs a JOIN right_pairs b ON (a.x, a.y) = (b.x, b.y);

-- name: left_join_lateral
SELECT sum(s.total) FROM left_pairs a LEFT JOIN LATERAL (SELECT a.y + b.y AS total, b.x FROM right_pairs b) s ON s.x = a.x;

-- The catalogs

-- name: columns_of_table
SELECT a.attname, format_type(a.atttypid, a.atttypmod), pg_get_expr(d.adbin, d.adrelid), a.attnotnull
FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid LEFT JOIN pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum
WHERE c.relname = :table AND pg_table_is_visible(c.oid) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum;

-- name: indexes_of_table
SELECT indexname, indexdef FROM pg_indexes WHERE tablename = :table AND schemaname = 'public' ORDER BY indexname;

-- Functions and sessions

-- name: plpgsql_arithmetic
SELECT checksum(:n, 10000);

-- name: lock_and_notify
SELECT pg_advisory_xact_lock(:user), pg_notify('work', :name);

-- name: set_in_a_block
BEGIN;
SET LOCAL statement_timeout = '30s';
SELECT set_config('app.user', :name, true);
COMMIT;

-- Writes

-- name: insert_item
INSERT INTO items (id, n, owner_id, state, slug, tags, doc, body, created)
VALUES (item_id(:fresh), :fresh, :user, 'draft', 'item-' || :fresh, '{new}', :document, 'text', '2023-01-01') RETURNING id;

-- name: insert_with_savepoint
BEGIN;
SELECT 1 FROM users WHERE id = :user LIMIT 1;
SAVEPOINT one;
INSERT INTO comments (item_id, author_id, body, created) VALUES (:item, :user, 'text', '2026-01-01');
RELEASE SAVEPOINT one;
COMMIT;

-- name: update_by_id
UPDATE users SET stars = stars + 1, updated = '2026-01-01' WHERE id = :user RETURNING stars;

-- name: update_document
UPDATE items SET doc = jsonb_set(doc, '{last}', :document), views = views + 1 WHERE id = :item RETURNING views;

-- name: lock_and_update
BEGIN;
SELECT amount FROM stock WHERE id = :user FOR UPDATE;
UPDATE stock SET amount = amount + 1 WHERE id = :user;
COMMIT;

-- name: next_number
INSERT INTO counters VALUES (:user, 1) ON CONFLICT (id) DO UPDATE SET value = counters.value + 1 RETURNING value;

-- name: lease_with_trigger
INSERT INTO leases VALUES (:fresh, :user);
DELETE FROM leases WHERE name = :fresh RETURNING holder;

-- name: queue_cycle
INSERT INTO jobs (payload) VALUES (:document);
WITH next AS (SELECT id FROM jobs WHERE locked_by IS NULL ORDER BY priority, id LIMIT 1 FOR UPDATE SKIP LOCKED)
UPDATE jobs SET locked_by = :fresh, attempts = attempts + 1 FROM next WHERE jobs.id = next.id RETURNING payload;
DELETE FROM jobs WHERE locked_by = :fresh;

-- name: workflow_step
/* untimed */ INSERT INTO workflows VALUES (:fresh, 'pending', :document);
WITH updated AS (UPDATE workflows SET status = 'done', attempts = attempts + 1 WHERE id = :fresh AND status = 'pending' RETURNING id)
INSERT INTO steps SELECT id, 1, :document FROM updated ON CONFLICT DO NOTHING RETURNING number;

-- name: insert_one_partition
INSERT INTO readings VALUES (:day, :fresh, :user);

-- name: insert_100_rows
INSERT INTO metrics SELECT :fresh, step, step * 0.5 FROM generate_series(1, 100) step;

-- name: insert_from_json
INSERT INTO outbox SELECT :fresh, n, payload FROM jsonb_to_recordset(:records) AS r (n int, payload jsonb);

-- name: upsert_500_rows
INSERT INTO stock SELECT :user::int * 10 + g, 1, 'new' FROM generate_series(1, 500) g
ON CONFLICT (id) DO UPDATE SET amount = stock.amount + excluded.amount;

-- name: merge_500_rows
MERGE INTO stock USING (SELECT :user::int * 10 + g AS id FROM generate_series(1, 500) g) AS arrived ON stock.id = arrived.id
WHEN MATCHED THEN UPDATE SET amount = amount + 1 WHEN NOT MATCHED THEN INSERT VALUES (arrived.id, 1, 'new');

-- name: update_by_owner
UPDATE items SET views = views + 1 WHERE owner_id = :user;

-- name: cascade_to_800_rows
/* untimed */ INSERT INTO workflows VALUES (:fresh, 'done');
/* untimed */ INSERT INTO steps SELECT :fresh, number, '{"ok": true}' FROM generate_series(1, 800) number;
DELETE FROM workflows WHERE id = :fresh;
