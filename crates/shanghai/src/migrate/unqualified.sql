-- The functions that a subscriber calls for each row, and whose text has a name that its search path would not find.
-- Shanghai has the database's path, and evaluates no checks. PostgreSQL, on the way back, evaluates them with an empty path.
WITH RECURSIVE exposed AS NOT MATERIALIZED (
    SELECT p.oid, proname, prosrc FROM pg_proc p JOIN pg_language l ON l.oid = prolang
    WHERE lanname IN ('sql', 'plpgsql') AND p.oid >= 16384 AND concat(proconfig) !~ 'search_path='
), called AS (
    SELECT f.* FROM exposed f JOIN pg_depend ON refclassid = 'pg_proc'::regclass AND refobjid = f.oid
    WHERE classid = 'pg_constraint'::regclass AND {is_way_back}
       OR classid = 'pg_class'::regclass
          AND objid IN (SELECT indexrelid FROM pg_index JOIN pg_class c ON c.oid = indrelid WHERE relkind = 'r'
                        UNION ALL SELECT partrelid FROM pg_partitioned_table)
       OR classid = 'pg_attrdef'::regclass
          AND objid IN (SELECT d.oid FROM pg_attrdef d JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) WHERE attgenerated <> '')
    UNION
    SELECT f.* FROM called, regexp_matches(concat(prosrc, pg_get_function_sqlbody(called.oid)), '(\w+)"?\s*\(', 'g') word, exposed f
    WHERE f.proname IN (word[1], lower(word[1]))
), path AS (
    SELECT trim(entry, ' "') AS schema FROM string_to_table(coalesce((
        SELECT substring(setting, '=(.*)') FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting
        WHERE datname = current_database() AND setrole = 0 AND setting ~ '^search_path='), 'public'), ',') entry
    WHERE NOT {is_way_back}
    UNION ALL SELECT 'pg_catalog'
)
SELECT format('the function %s uses %I without its schema: give it a search path with ALTER FUNCTION ... SET search_path', called.oid::regprocedure, name)
FROM called,
     regexp_matches(regexp_replace(prosrc, $$'[^']*'|--[^\n]*$$, '', 'g'),
                    '(?<![.\w"])"?(\w+)"?\s*\(|(?:\mfrom\s|\mjoin\s|::)\s*"?(\w+)\M(?!"?\s*[.(])', 'gi') word,
     LATERAL (SELECT proname, pronamespace FROM pg_proc WHERE proname IN (word[1]::name, lower(word[1])::name)
              UNION ALL SELECT typname, typnamespace FROM pg_type WHERE typname IN (word[2]::name, lower(word[2])::name)) found (name, namespace)
     JOIN pg_namespace n ON n.oid = namespace AND nspname <> 'information_schema'
GROUP BY called.oid, name HAVING NOT bool_or(nspname IN (SELECT schema FROM path)) ORDER BY 1
