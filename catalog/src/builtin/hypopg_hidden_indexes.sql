SELECT coalesce(own.invalidated, false) AS invalidated, hidden.indexid AS indexrelid,
    coalesce(own.indexname, stored.relname::text) AS index_name,
    coalesce(namespace.nspname, '<invalidated>') AS schema_name,
    coalesce(indexed.relname, '<invalidated>') AS table_name,
    coalesce(am.amname, '<invalidated>') AS am_name,
    own.indexrelid IS NOT NULL AS is_hypo
FROM @schema@.hypopg_hidden_indexes() hidden
LEFT JOIN @schema@.hypopg() own ON own.indexrelid = hidden.indexid
LEFT JOIN pg_class stored ON stored.oid = hidden.indexid
LEFT JOIN pg_index link ON link.indexrelid = hidden.indexid
LEFT JOIN pg_class indexed ON indexed.oid = coalesce(own.indrelid, link.indrelid)
LEFT JOIN pg_namespace namespace ON namespace.oid = indexed.relnamespace
LEFT JOIN pg_am am ON am.oid = coalesce(own.amid, stored.relam)
WHERE own.indexrelid IS NOT NULL OR link.indexrelid IS NOT NULL
ORDER BY 3
