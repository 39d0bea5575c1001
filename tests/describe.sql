-- What psql and the catalogs show of the routines, triggers, policies, partitions and indexes in dump.sql.
-- The output must be the same on PostgreSQL and on Shanghai.
\pset format unaligned
\set routines '^(with_tax|twice|count_notes|ends|parcels_in|totals|add_note|listed|gross|audit|archive)$'
\df+ (public|sales).(with_tax|twice|count_notes|ends|parcels_in|totals|add_note|listed|gross|audit)
\df (with_tax|twice)
\da (public|sales).(listed|gross)
\sf totals
\sf add_note
\sf twice
\sf count_notes
\sf parcels_in
\sf sales.with_tax(numeric, numeric)
\sf sales.with_tax(int[])
\d+ sales.orders
\d+ notes
\d+ audits
\d+ a_few
\d+ about_shoes
\d+ articles
\d+ bookings
\d+ (early_|other_|)visits
\d+ visits_2020
\d sales.visits_2020_b
\d sales.customers
\d+ *cities
\d visits_pkey
\d early_visits_customer_idx
\dp sales.orders
\dPn
\dt
\di
SELECT obj_description(oid, 'pg_trigger') FROM pg_trigger WHERE tgname = 'changed';

SELECT oid::regproc, oid::regprocedure, pg_get_function_identity_arguments(oid), pg_get_function_arg_default(oid, 2),
    pg_function_is_visible(oid), has_function_privilege('clerk', oid, 'execute'), pg_describe_object('pg_proc'::regclass, oid, 0),
    procost, prorows, provariadic, pronargs, pronargdefaults, proallargtypes::regtype[], proargmodes, proargnames, proconfig
    FROM pg_proc WHERE proname ~ :'routines' ORDER BY proname, pronargs;
SELECT to_regproc('sales.with_tax'), to_regprocedure('twice(text)'), to_regprocedure('"twice"(int4)'),
    has_function_privilege('clerk', 'totals(quantity)', 'execute');
SELECT aggfnoid, aggtransfn, aggfinalfn, aggtranstype, agginitval FROM pg_aggregate
    WHERE aggfnoid IN ('listed'::regproc, 'sales.gross'::regproc) ORDER BY aggtranstype;
SELECT lanname, lanispl, lanpltrusted FROM pg_language WHERE lanname <> 'c' ORDER BY 1;
SELECT routine_name, routine_type, r.data_type, type_udt_name, routine_body, external_language, is_null_call, security_type,
    ordinal_position, parameter_mode, parameter_name, p.data_type, p.udt_name, parameter_default
    FROM information_schema.routines r LEFT JOIN information_schema.parameters p USING (specific_name)
    WHERE routine_name ~ :'routines' ORDER BY routine_name, ordinal_position, parameter_name;
SELECT routine_name, grantee, is_grantable FROM information_schema.routine_privileges WHERE routine_name ~ :'routines' ORDER BY 1, 2;
SELECT classid::regclass::text COLLATE "C", deptype, count(*) FROM pg_depend
    WHERE refclassid = 'pg_proc'::regclass AND refobjid IN ('twice'::regproc, 'audit'::regproc, 'listed'::regproc) GROUP BY 1, 2 ORDER BY 1;

SELECT pg_get_triggerdef(oid) COLLATE "C", tgfoid::regproc, tgtype, tgenabled, tgparentid <> 0, tgnargs, tgattr, tgargs
    FROM pg_trigger WHERE NOT tgisinternal ORDER BY 1;
SELECT * FROM information_schema.triggers ORDER BY trigger_name, event_object_table, event_manipulation;
SELECT * FROM information_schema.triggered_update_columns ORDER BY event_object_column;
SELECT is_trigger_insertable_into, is_trigger_updatable FROM information_schema.views WHERE table_name = 'a_few';
SELECT conrelid::regclass::text COLLATE "C", conname, contype, conislocal, coninhcount, connoinherit, conparentid <> 0, conkey,
    pg_get_constraintdef(oid) FROM pg_constraint WHERE conname ~ 'visits|bookings|at_commit' ORDER BY 1, 2;
SELECT relname, amname, opcname, indisexclusion FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am a ON a.oid = relam
    JOIN pg_opclass o ON o.oid = indclass[0] WHERE relname ~ 'articles|bookings' ORDER BY 1;
SELECT cfgname FROM pg_ts_config WHERE oid = 'english'::regconfig;

SELECT * FROM pg_policies ORDER BY policyname;
SELECT * FROM pg_tables WHERE schemaname IN ('public', 'sales') ORDER BY tablename;
ANALYZE sales.orders;
SELECT row_security_active('sales.orders'), count(*) > 0 FROM pg_stats WHERE tablename = 'orders';
SET ROLE clerk;
SELECT row_security_active('sales.orders'), count(*) > 0 FROM pg_stats WHERE tablename = 'orders';
SELECT data_type, type_udt_name, routine_definition FROM information_schema.routines WHERE routine_name = 'parcels_in';
RESET ROLE;

SELECT *, pg_partition_root(relid) FROM pg_partition_tree('visits');
SELECT * FROM pg_partition_tree('visits_2020_pkey');
SELECT * FROM pg_partition_tree('notes');
SELECT * FROM pg_partition_ancestors('visits_2020_a');
SELECT partrelid::regclass, partstrat, partnatts, partdefid::regclass, partattrs, pg_get_expr(partexprs, partrelid)
    FROM pg_partitioned_table ORDER BY partstrat;
BEGIN;
CREATE TABLE ranged (a int, b bigint) PARTITION BY RANGE (a, b);
CREATE TABLE part_1 PARTITION OF ranged FOR VALUES FROM (1, 2) TO (3, 4);
CREATE TABLE part_2 PARTITION OF ranged FOR VALUES FROM (5, 2) TO (5, MAXVALUE);
CREATE TABLE part_3 PARTITION OF ranged FOR VALUES FROM (-9, MINVALUE) TO (-7, MAXVALUE);
CREATE TABLE part_4 PARTITION OF ranged DEFAULT;
CREATE TABLE coded (code varchar(4)) PARTITION BY LIST (code);
CREATE TABLE part_5 PARTITION OF coded FOR VALUES IN ('it''s');
CREATE TABLE part_6 PARTITION OF coded FOR VALUES IN ('c', 'b');
CREATE TABLE part_7 PARTITION OF coded FOR VALUES IN (NULL);
CREATE TABLE part_8 PARTITION OF coded DEFAULT;
SELECT relname, pg_get_expr(relpartbound, oid), pg_get_partition_constraintdef(oid) FROM pg_class WHERE relname ~ '^part_' ORDER BY 1;
ROLLBACK;

-- A look-up by key finds the same rows as a pass over all.
SELECT count(*) FROM (SELECT objid AS oid, count(*) AS n FROM pg_depend GROUP BY 1) whole
WHERE n <> cardinality(ARRAY(SELECT 1 FROM pg_depend WHERE objid = whole.oid));
SELECT count(*) FROM (SELECT refobjid AS oid, count(*) AS n FROM pg_depend GROUP BY 1) whole
WHERE n <> cardinality(ARRAY(SELECT 1 FROM pg_depend WHERE refobjid = whole.oid));
