-- probe() records the role that it runs as and which attempts succeed, and leaves a setting behind.
CREATE USER owner;
CREATE USER visitor;
CREATE TABLE seen (role text, allowed text);
CREATE TABLE attempts (name text PRIMARY KEY, sql text);
CREATE TABLE bait (id int);
GRANT ALL ON seen, attempts, bait TO PUBLIC;
CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE CONSTRAINT TRIGGER later AFTER INSERT ON bait INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION nothing();

CREATE FUNCTION report() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  attempt record;
  allowed text[] := '{}';
BEGIN
  FOR attempt IN SELECT * FROM public.attempts ORDER BY name LOOP
    BEGIN
      EXECUTE attempt.sql;
      RAISE SQLSTATE 'UNDO0';
    EXCEPTION
      -- DDL within a schema change is refused as unsupported, but only after its privileges are checked.
      WHEN SQLSTATE 'UNDO0' OR feature_not_supported THEN allowed := allowed || attempt.name;
      WHEN insufficient_privilege THEN NULL;
    END;
  END LOOP;
  SET app.left_behind = 'yes';
  INSERT INTO public.seen VALUES (current_user, array_to_string(allowed, ' '));
END $$;

INSERT INTO attempts VALUES
  ('defer', 'INSERT INTO public.bait VALUES (1)'),
  ('hold', 'DECLARE planted CURSOR WITH HOLD FOR SELECT 1'),
  ('listen', 'LISTEN planted'),
  ('prepare', 'PREPARE planted AS SELECT 1; DEALLOCATE planted'),
  ('superuser', 'ALTER ROLE owner SUPERUSER'),
  ('superuser_by_reset', 'RESET ROLE; RESET SESSION AUTHORIZATION; ALTER ROLE owner SUPERUSER'),
  ('temporary', 'CREATE TEMP TABLE planted ()');

-- A provisional transaction can do none of this, so its own check reports nothing.
CREATE FUNCTION probe(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('consistency') <> 'eventual' THEN
    PERFORM public.report();
  END IF;
  RETURN n;
END $$;

CREATE FUNCTION probe_trigger() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  PERFORM public.report();
  RETURN CASE TG_OP WHEN 'DELETE' THEN OLD ELSE NEW END;
END $$;

CREATE FUNCTION probe_step(state int, n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN public.probe(n); END';
