-- The built-in objects whose OIDs rows and clients may have stored. sql/functions/src/pins.txt has the functions and operators.
SELECT concat_ws(' ', kind, oid, name) FROM (
    SELECT 'type', oid, typname FROM pg_type
    UNION ALL SELECT 'relation', oid, relname FROM pg_class
    UNION ALL SELECT 'schema', oid, nspname FROM pg_namespace
    UNION ALL SELECT 'role', oid, rolname FROM pg_roles
    UNION ALL SELECT 'configuration', oid, cfgname FROM pg_ts_config
    UNION ALL SELECT 'dictionary', oid, dictname FROM pg_ts_dict
    UNION ALL SELECT 'collation', oid, collname FROM pg_collation
    UNION ALL SELECT 'method', oid, amname FROM pg_am
    UNION ALL SELECT 'class', oid, opcname FROM pg_opclass
    UNION ALL SELECT 'language', oid, lanname FROM pg_language
) AS objects (kind, oid, name) WHERE oid < 16384 ORDER BY kind, oid;
