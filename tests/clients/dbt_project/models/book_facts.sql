{{ config(materialized='incremental', unique_key='id', on_schema_change='fail', indexes=[{'columns': ['added']}]) }}

SELECT id, title, status, (details ->> 'pages')::int AS pages, tags, added
FROM {{ source('public', 'book') }}
{% if is_incremental() %}
WHERE added > (SELECT max(added) FROM {{ this }})
{% endif %}
