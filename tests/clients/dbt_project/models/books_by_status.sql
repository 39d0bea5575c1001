SELECT status, count(*) AS books FROM {{ ref('book_facts') }} GROUP BY status
