-- What format 6 can store and earlier ones cannot.
CREATE DATABASE placed;
ALTER DATABASE placed SET replication_factor = 1;
\c placed
CREATE TABLE parcels (id int PRIMARY KEY, weight int) WITH (replication_factor = 1, leader_localities = '');
INSERT INTO parcels SELECT g, g % 10 FROM generate_series(1, 300) g;
ALTER TABLE parcels SPLIT AT VALUES (100), (200);
CREATE INDEX CONCURRENTLY parcels_by_weight ON parcels (weight);
-- One boundary merges away, and the other stays.
ALTER TABLE parcels UNSPLIT AT VALUES (200);
ALTER SYSTEM SET range_merge_delay = '1s';
SELECT pg_sleep(30);
ALTER SYSTEM RESET range_merge_delay;
