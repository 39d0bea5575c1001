SELECT array_agg(k[1] ORDER BY k) FROM hashed0;
SELECT tableoid::regclass FROM hashed WHERE k = ARRAY[7] AND j = to_jsonb(7);
INSERT INTO hashed0 SELECT * FROM hashed0;
SELECT owned('ann'), * FROM picked;
BEGIN;
LOCK job;
SELECT nextval('counter'), pg_try_advisory_lock(1);
COMMIT;
