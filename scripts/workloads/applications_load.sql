CREATE TABLE accounts (id int PRIMARY KEY, balance bigint NOT NULL);
INSERT INTO accounts SELECT i, 0 FROM generate_series(0, 9999) i;

CREATE FUNCTION pay_interest(first int, count int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    before bigint;
    total bigint := 0;
BEGIN
    FOR i IN first .. first + count - 1 LOOP
        SELECT balance INTO before FROM accounts WHERE id = i % 10000;
        UPDATE accounts SET balance = before + 1 WHERE id = i % 10000;
        total := total + before;
    END LOOP;
    RETURN total;
END $$;

CREATE TABLE payments (id bigserial PRIMARY KEY, account int NOT NULL, amount int NOT NULL);
CREATE TABLE plain_payments (id bigserial PRIMARY KEY, account int NOT NULL, amount int NOT NULL);
CREATE TABLE audit (id bigserial PRIMARY KEY, at timestamptz DEFAULT now(), relation text, operation text, new_row jsonb);

CREATE FUNCTION audit_row() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO audit (relation, operation, new_row) VALUES (TG_TABLE_NAME, TG_OP, to_jsonb(NEW));
    RETURN NULL;
END $$;
CREATE TRIGGER audited AFTER INSERT ON payments FOR EACH ROW EXECUTE FUNCTION audit_row();

CREATE TABLE documents (
    id int PRIMARY KEY,
    data jsonb,
    body text,
    words tsvector GENERATED ALWAYS AS (to_tsvector('english', body)) STORED
);
\copy documents (id, data, body) FROM documents.tsv
CREATE INDEX ON documents USING gin (data);
CREATE INDEX ON documents USING gin (words);
