-- A wide table of web events, from the file that events.py generates.
CREATE TABLE events (
    id bigint PRIMARY KEY, at_time timestamptz NOT NULL, day date NOT NULL, user_id int NOT NULL,
    session_id bigint NOT NULL, site_id int NOT NULL, kind text NOT NULL, country text NOT NULL, city text NOT NULL,
    browser text NOT NULL, device text NOT NULL, campaign text, url text NOT NULL, search text,
    status smallint NOT NULL, duration_ms int NOT NULL, bytes bigint NOT NULL, is_bot boolean NOT NULL,
    score double precision NOT NULL, revenue numeric(12, 2)
);

\copy events FROM 'events.csv' (FORMAT csv, HEADER)
