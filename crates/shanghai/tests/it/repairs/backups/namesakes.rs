//! Another role's objects have taken the names of those that a restored table needs.

use crate::backups::{Folder, assert_has, node_with, run};
use testkit::Server;

#[test]
fn a_restore_uses_no_namesake_that_belongs_to_another_role() {
    let (node, folder) = (node_with(&["-c", "privileges=enforced"]), Folder::new());
    let server = node.server();
    let clerk = Server { user: "clerk".into(), ..server.clone() };
    run(
        &server,
        "CREATE ROLE clerk LOGIN; CREATE ROLE keeper; CREATE SCHEMA sales AUTHORIZATION keeper;
         GRANT CREATE ON SCHEMA public TO clerk; GRANT CREATE ON DATABASE shanghai TO clerk",
    );
    let audit =
        "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'";
    let needed = [
        (audit, "DROP FUNCTION audit"),
        ("CREATE DOMAIN amount AS int", "DROP DOMAIN amount"),
        ("CREATE SEQUENCE tickets", "DROP SEQUENCE tickets"),
    ];
    for (create, _) in needed {
        run(&server, create);
    }
    run(
        &server,
        "CREATE TABLE sales.orders (id int DEFAULT nextval('tickets'), total amount);
         CREATE TRIGGER audited BEFORE INSERT ON sales.orders FOR EACH ROW EXECUTE FUNCTION audit();
         INSERT INTO sales.orders (total) VALUES (7)",
    );
    folder.back_up(&server);
    run(&server, "DROP SCHEMA sales CASCADE");
    for (_, remove) in needed {
        run(&server, remove);
    }
    for (create, remove) in needed.into_iter().chain([("CREATE SCHEMA sales", "DROP SCHEMA sales")])
    {
        run(&clerk, create);
        for restore in ["RESTORE TABLE sales.orders FROM $url", "RESTORE SCHEMA sales FROM $url"] {
            assert_has(&folder.refusal(&server, restore), &["42501", "role \"clerk\""]);
        }
        run(&clerk, remove);
    }
    // The owner in the backup, and a superuser.
    for create in ["CREATE SCHEMA sales AUTHORIZATION keeper", "CREATE SCHEMA sales"] {
        run(&server, create);
        folder.run(&server, "RESTORE TABLE sales.orders FROM $url");
        assert_eq!(run(&server, "SELECT total FROM sales.orders"), "7");
        run(&server, "DROP SCHEMA sales CASCADE");
    }
}
