SET enable_seqscan = off;
SELECT count(*), sum(id) FROM parcels;
SELECT count(*), sum(id) FROM parcels WHERE weight = 3;
SELECT indisvalid, indisready FROM pg_index WHERE indexrelid = 'parcels_by_weight'::regclass;
SELECT reloptions FROM pg_class WHERE relname = 'parcels';
SELECT setconfig FROM pg_db_role_setting JOIN pg_database ON oid = setdatabase WHERE datname = 'placed';
UPDATE parcels SET weight = 3 WHERE id IN (50, 150, 250);
SELECT count(*) FROM parcels WHERE weight = 3;
