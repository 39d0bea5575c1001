-- Takes a table out of the move's publication where that would make a statement fail. publication.rs fills in the braces.
CREATE SCHEMA shanghai_migrate_guard;

CREATE FUNCTION shanghai_migrate_guard.withdraw() RETURNS event_trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET standard_conforming_strings = on AS $$
DECLARE
    statements text;
    candidates oid[];
    candidate regclass;
BEGIN
    IF tg_tag !~ '^(ALTER|DROP) ' OR tg_tag = 'ALTER PUBLICATION' THEN
        RETURN;
    ELSIF tg_event = 'ddl_command_start' THEN
        -- A published table refuses SET UNLOGGED. Only the text tells of that beforehand, and a false match costs one more copy.
        GET DIAGNOSTICS statements = PG_CONTEXT;
        statements := concat(statements, ';', current_query());
        candidates := ARRAY(
            SELECT c.oid FROM regexp_split_to_table(statements, ';') part, pg_class c
            WHERE part ~* '\mset\M.*\munlogged\M' AND pg_has_role(session_user, relowner, 'MEMBER')
            AND (relname = ANY (regexp_split_to_array(lower(part), '[^\w$]+'))
                 OR strpos(statements, '"' || replace(relname, '"', '""') || '"') > 0));
    ELSE
        -- The locks also show the tables that the statement has reached by CASCADE or as partitions.
        candidates := ARRAY(
            SELECT c.oid FROM pg_locks JOIN pg_class c ON c.oid = relation
            WHERE pid = pg_backend_pid() AND mode IN ('AccessExclusiveLock', 'ShareUpdateExclusiveLock') AND ({refuses_updates}));
    END IF;
    -- An old snapshot may not show that the table is published.
    FOR candidate IN
        SELECT c.oid FROM pg_class c WHERE c.oid = ANY (candidates) AND {is_moved}
        AND ({is_published} OR current_setting('transaction_isolation') <> 'read committed')
    LOOP
        BEGIN
            EXECUTE format('ALTER PUBLICATION {publication} DROP TABLE ONLY %s', candidate);
        EXCEPTION WHEN undefined_object THEN
            NULL;
        END;
    END LOOP;
END $$;

CREATE EVENT TRIGGER shanghai_migrate_guard_start ON ddl_command_start WHEN TAG IN ('ALTER TABLE')
    EXECUTE FUNCTION shanghai_migrate_guard.withdraw();
CREATE EVENT TRIGGER shanghai_migrate_guard_end ON ddl_command_end EXECUTE FUNCTION shanghai_migrate_guard.withdraw();
ALTER EVENT TRIGGER shanghai_migrate_guard_start ENABLE ALWAYS;
ALTER EVENT TRIGGER shanghai_migrate_guard_end ENABLE ALWAYS;
