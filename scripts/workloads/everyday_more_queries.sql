-- name: keyset_by_row
SELECT id, slug FROM items WHERE (created, id) < ('2024-01-01'::timestamptz + :n::int * interval '1 minute', :item)
ORDER BY created DESC, id DESC LIMIT 30;

-- name: page_with_total
SELECT slug, count(*) OVER () FROM items WHERE owner_id = :user ORDER BY created DESC LIMIT 10;

-- name: either_of_two_columns
SELECT id, state FROM items WHERE slug = :slug OR n = :n ORDER BY n;

-- name: distinct_on_owner
SELECT DISTINCT ON (owner_id) owner_id, slug FROM items WHERE owner_id IN (:users) ORDER BY owner_id, created DESC;

-- name: activity_feed
SELECT * FROM (
    SELECT 'item' AS kind, slug AS title, created FROM items WHERE owner_id = :user
    UNION ALL SELECT 'comment', body, created FROM comments WHERE author_id = :user
) feed ORDER BY created DESC, title COLLATE "C" LIMIT 15;

-- name: items_by_hour
SELECT date_trunc('hour', created), count(*), count(*) FILTER (WHERE state = 'open') FROM items
WHERE created >= '2024-01-01'::timestamptz + :day::int * interval '6 hours'
    AND created < '2024-01-02'::timestamptz + :day::int * interval '6 hours'
GROUP BY 1 ORDER BY 1;

-- name: commenters_of_owner
SELECT DISTINCT u.id, u.name FROM users u JOIN comments c ON c.author_id = u.id JOIN items i ON i.id = c.item_id
WHERE i.owner_id = :user AND u.is_active ORDER BY u.id;

-- name: may_access
SELECT EXISTS (SELECT FROM items i WHERE i.id = :item AND (i.owner_id = :user OR EXISTS (SELECT FROM users WHERE id = :user AND is_admin)));

-- name: tag_cloud
SELECT tag, count(*) FROM items, unnest(tags) tag WHERE owner_id IN (:users) GROUP BY tag ORDER BY 2 DESC, tag COLLATE "C" LIMIT 10;

-- name: read_through_a_cursor
BEGIN;
DECLARE page NO SCROLL CURSOR FOR SELECT n, slug FROM items WHERE n >= :early_n ORDER BY n;
FETCH 100 FROM page;
FETCH 100 FROM page;
COMMIT;

-- name: touch_session
UPDATE sessions SET expires = expires + interval '1 second', data = :document WHERE key = :session;

-- name: update_from_arrays
UPDATE stock SET amount = amount + changed.place FROM unnest(ARRAY[:users]::int[]) WITH ORDINALITY AS changed (id, place)
WHERE stock.id = changed.id;

-- name: get_or_create
WITH made AS (INSERT INTO counters VALUES (:user::int + 10000, 0) ON CONFLICT DO NOTHING RETURNING value)
SELECT value FROM made UNION ALL SELECT value FROM counters WHERE id = :user::int + 10000;

-- name: parent_with_children
BEGIN;
INSERT INTO workflows VALUES (:fresh, 'pending', :document);
INSERT INTO steps VALUES (:fresh, 1, '{}'), (:fresh, 2, '{}'), (:fresh, 3, :document);
UPDATE users SET followers = followers + 1 WHERE id = :user;
COMMIT;

-- name: archive_rows
/* untimed */ INSERT INTO metrics SELECT :fresh, step, step FROM generate_series(1, 50) step;
WITH gone AS (DELETE FROM metrics WHERE run = :fresh RETURNING *) INSERT INTO outbox SELECT run, step, to_jsonb(value) FROM gone;
