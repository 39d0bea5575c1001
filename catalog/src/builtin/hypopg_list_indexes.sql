SELECT own.invalidated, own.indexrelid, own.indexname AS index_name,
    coalesce(namespace.nspname, '<invalidated>') AS schema_name,
    coalesce(indexed.relname, '<invalidated>') AS table_name,
    coalesce(am.amname, '<invalidated>') AS am_name
FROM @schema@.hypopg() own
LEFT JOIN pg_class indexed ON indexed.oid = own.indrelid
LEFT JOIN pg_namespace namespace ON namespace.oid = indexed.relnamespace
LEFT JOIN pg_am am ON am.oid = own.amid
