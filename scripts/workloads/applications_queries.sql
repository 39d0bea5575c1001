-- name: plpgsql_loop
SELECT pay_interest(:account, 1000);

-- name: plain_insert
INSERT INTO plain_payments (account, amount) VALUES (:account, 5) RETURNING account;

-- name: audited_insert
INSERT INTO payments (account, amount) VALUES (:account, 5) RETURNING account;

-- name: audited_insert_of_1000
INSERT INTO payments (account, amount) SELECT :account, i FROM generate_series(1, 1000) i;

-- name: jsonb_rows
SELECT id, data FROM documents WHERE data @> :customer ORDER BY id;

-- name: jsonb_count
SELECT count(*) FROM documents WHERE data @> :tag_and_state;

-- name: text_ranked
SELECT id, body FROM documents, plainto_tsquery('english', :word) query
WHERE words @@ query ORDER BY ts_rank(words, query) DESC, id LIMIT 10;

-- name: text_count
SELECT count(*) FROM documents WHERE words @@ plainto_tsquery('english', :two_words);
