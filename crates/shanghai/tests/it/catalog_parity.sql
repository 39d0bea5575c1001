-- Each query gives the objects of one kind: an entry as `sql_error::absent` spells it, and the properties that must agree.

-- function
SELECT proname || '(' || array_to_string(ARRAY(
           SELECT typname FROM unnest(proargtypes::oid[]) WITH ORDINALITY a (type, n) JOIN pg_type t ON t.oid = type ORDER BY n
       ), ',') || ')',
       concat_ws(' ', r.typname, prokind, 'volatility=' || provolatile::text, 'strict=' || proisstrict, 'set=' || proretset)
FROM pg_proc JOIN pg_type r ON r.oid = prorettype WHERE pronamespace = 'pg_catalog'::regnamespace;

-- operator
SELECT oprname || '(' || concat_ws(',', a.typname, b.typname) || ')', oprresult::regtype::text
FROM pg_operator LEFT JOIN pg_type a ON a.oid = oprleft JOIN pg_type b ON b.oid = oprright;

-- cast
SELECT a.typname || '>' || b.typname, castcontext::text
FROM pg_cast JOIN pg_type a ON a.oid = castsource JOIN pg_type b ON b.oid = casttarget WHERE castsource <> casttarget;

-- relation
SELECT nspname || '.' || relname, relkind::text FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind IN ('r', 'v') AND nspname IN ('pg_catalog', 'information_schema');

-- type
SELECT typname::text, concat_ws(' ', oid, typtype, typlen, typcategory, typispreferred) FROM pg_type
WHERE typnamespace = 'pg_catalog'::regnamespace AND typrelid = 0 AND typname NOT LIKE '\_%';

-- setting
SELECT lower(name), concat_ws(' ', vartype, unit) FROM pg_settings;

-- column
SELECT nspname || '.' || relname || '.' || attname, concat_ws(' ', attnum, coalesce(nullif(typbasetype, 0), t.oid)::regtype)
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid JOIN pg_type t ON t.oid = atttypid
WHERE relkind IN ('r', 'v') AND nspname IN ('pg_catalog', 'information_schema') AND attnum > 0;

-- call
SELECT DISTINCT proname || '/' || count, '' FROM pg_proc, generate_series(pronargs::int - pronargdefaults, pronargs) count;
