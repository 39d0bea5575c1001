SELECT grantor::regrole::text, set_option FROM pg_auth_members WHERE member = 'ann'::regrole ORDER BY 1;
REVOKE team FROM lead CASCADE;
SELECT grantor::regrole FROM pg_auth_members WHERE member = 'ann'::regrole;
SELECT setconfig FROM pg_db_role_setting WHERE setrole = 'lead'::regrole;
SELECT term, id FROM terms ORDER BY 1;
TABLE called;
UPDATE called SET function = function;
SELECT relpersistence FROM pg_class WHERE relname = 'scratch';
