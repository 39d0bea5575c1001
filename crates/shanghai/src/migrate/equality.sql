-- PostgreSQL finds the row of a table without a key by the equality of each column's type, and stops if a type has none, as json,
-- xml and point. This gives those types one, by their text. It goes with the fence's schema. way_back.rs fills in the braces.
DO $$
DECLARE
    type regtype;
BEGIN
    FOR type IN
        WITH RECURSIVE used (oid) AS (
            SELECT reltype FROM pg_class WHERE relreplident = 'f' UNION SELECT part FROM used, {type_parts} WHERE whole = used.oid)
        SELECT t.oid FROM pg_type t
        WHERE typtype = 'b' AND typcategory NOT IN ('A', 'Z') AND typisdefined
        -- Columns may be added later, but only a real superuser can create an operator class.
        AND (t.oid IN (TABLE used) OR current_setting('is_superuser') = 'on')
        AND NOT EXISTS (
            SELECT FROM pg_opclass JOIN pg_am am ON am.oid = opcmethod WHERE opcdefault AND amname IN ('btree', 'hash')
            AND (opcintype = t.oid OR opcintype IN (SELECT casttarget FROM pg_cast WHERE castsource = t.oid AND castmethod = 'b' AND castcontext = 'i')))
    LOOP
        EXECUTE format(
            'CREATE FUNCTION {fence}.is_same(%1$s, %1$s) RETURNS bool STABLE STRICT SET extra_float_digits = 3 RETURN concat($1) = concat($2) COLLATE "C";
             CREATE FUNCTION {fence}.hash(%1$s) RETURNS int STABLE STRICT SET extra_float_digits = 3 RETURN hashtext(concat($1) COLLATE "C");
             CREATE OPERATOR {fence}.=== (FUNCTION = {fence}.is_same, LEFTARG = %1$s, RIGHTARG = %1$s, HASHES);
             CREATE OPERATOR CLASS {fence}.by_text_%2$s DEFAULT FOR TYPE %1$s USING hash AS OPERATOR 1 {fence}.===, FUNCTION 1 {fence}.hash(%1$s)',
            type, type::oid);
    END LOOP;
END $$
