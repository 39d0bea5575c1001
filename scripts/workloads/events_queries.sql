-- Scans, groupings and top-Ns of one wide table. Sums of floats are rounded, because their last
-- digits depend on the order of the rows.

-- name: count_all
SELECT count(*) FROM events;

-- name: count_errors
SELECT count(*) FROM events WHERE status >= 500 AND NOT is_bot;

-- name: totals
SELECT sum(bytes), max(duration_ms), min(at_time), sum(revenue), count(campaign) FROM events;

-- name: one_week
SELECT count(*), sum(duration_ms) FROM events WHERE at_time >= '2024-02-05 00:00+00' AND at_time < '2024-02-12 00:00+00';

-- name: url_contains
SELECT count(*) FROM events WHERE url LIKE '%/77%';

-- name: search_ignoring_case
SELECT count(*) FROM events WHERE lower(search) LIKE '%shoe 1%';

-- name: computed_filter
SELECT count(*), round(avg(score)::numeric, 6) FROM events WHERE bytes / duration_ms > 100 AND score < 0.5;

-- name: by_kind
SELECT kind, count(*), avg(duration_ms), sum(revenue) FROM events GROUP BY kind ORDER BY kind;

-- name: by_country_and_device
SELECT country, device, count(*), sum(bytes) FROM events GROUP BY country, device ORDER BY country, device;

-- name: by_day
SELECT date_trunc('day', at_time) AS start, count(*) FROM events GROUP BY start ORDER BY start;

-- name: by_hour_of_day
SELECT extract(hour FROM at_time) AS hour, count(*), max(score) FROM events GROUP BY hour ORDER BY hour;

-- name: funnel
SELECT browser, count(*) FILTER (WHERE kind = 'view'), sum(CASE WHEN kind = 'purchase' THEN revenue ELSE 0 END)
FROM events GROUP BY browser ORDER BY browser;

-- name: duration_histogram
SELECT duration_ms / 500 AS bucket, count(*) FROM events GROUP BY bucket ORDER BY bucket;

-- name: distinct_users
SELECT count(DISTINCT user_id) FROM events;

-- name: users_by_campaign
SELECT coalesce(campaign, 'none') AS name, count(DISTINCT user_id), count(*) FROM events GROUP BY name ORDER BY name;

-- name: top_users
SELECT user_id, count(*) AS visits, sum(bytes) FROM events GROUP BY user_id ORDER BY visits DESC, user_id LIMIT 10;

-- name: top_urls
SELECT url, count(*) AS visits FROM events WHERE NOT is_bot GROUP BY url ORDER BY visits DESC, url LIMIT 10;

-- name: long_sessions
SELECT session_id, max(at_time) - min(at_time) AS length FROM events
GROUP BY session_id HAVING count(*) > 9 ORDER BY length DESC, session_id LIMIT 10;

-- name: slowest
SELECT id, url, city, duration_ms FROM events ORDER BY duration_ms DESC, id LIMIT 10;

-- name: largest_purchases
SELECT id, user_id, revenue FROM events WHERE kind = 'purchase' ORDER BY revenue DESC, id LIMIT 20;
