-- What format 9 can store and earlier ones cannot.
\c shanghai
CREATE DATABASE guarded;
\c guarded
CREATE ROLE team;
CREATE ROLE lead;
CREATE ROLE ann;
GRANT team TO lead WITH ADMIN OPTION;
GRANT team TO ann GRANTED BY lead;
GRANT team TO ann WITH SET FALSE;
ALTER ROLE lead IN DATABASE guarded SET trusted_owner = on;
ALTER SYSTEM SET max_prepared_transactions = 50;
CREATE TABLE called (function regprocedure, operator regoperator);
INSERT INTO called VALUES ('uuidv7()', '~=(polygon, polygon)');
GRANT TRIGGER ON called TO ann;
SET ROLE ann;
CREATE TRIGGER unchanged BEFORE UPDATE ON called FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
RESET ROLE;
