SET enable_seqscan = off;
SELECT * FROM things ORDER BY name;
SELECT name FROM things WHERE name = 'a10';
SELECT name FROM things WHERE upper(name) = 'A9';
SELECT name FROM things WHERE login = 'ANN';
SELECT name FROM things
    WHERE (m, host, net, card, bits, price, span, days, doc, p)
        = ('calm', '::1', '10.1/16', '08:00:2b:01:02:03', B'101', '1.5', '[1.5,)', '[2020-01-01,2020-01-03)', '{"a": [1]}', '{"(glad,4)"}');
TABLE moods;
INSERT INTO calm VALUES ('b', 'calm') RETURNING *;
SELECT enum_range(NULL::mood), (SELECT check_option FROM information_schema.views WHERE table_name = 'calm'), to_regclass('scratch');
