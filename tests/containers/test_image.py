"""The image in place of PostgreSQL's, and the Compose file."""

import gzip
import json
import os
import secrets
import unittest

from runtime import PACKAGING, Container, Host, directory, psql, run, until, volume

SCRIPTS = "/docker-entrypoint-initdb.d"
PASSWORD = "it's a \\ \"p:ss\" $HOME `x`"


class Image(unittest.TestCase):
    def start(self, environment, mounts=None, args=None, name="db"):
        writable = volume("/tmp") | volume("/var/run/postgresql") | volume()
        container = Container(Host(name), environment, writable | (mounts or {}), args)
        self.addCleanup(container.stop)
        return container

    def serve(self, *arguments):
        container = self.start(*arguments)
        until(lambda: container.execute("pg_isready"))
        return container

    def test_a_password_is_enough(self):
        db = self.serve({"POSTGRES_PASSWORD": PASSWORD}, volume("/var/lib/postgresql/data"), ["postgres", "-c", "max_connections=77"])
        self.assertEqual(db.execute("psql", "-U", "postgres", "-Atc", "SHOW max_connections"), "77")
        self.assertEqual(db.execute("id", "-u"), "999")
        for user, password in (("postgres", "wrong"), ("shanghai", PASSWORD)):
            with self.assertRaisesRegex(AssertionError, "authentication failed"):
                psql(db.host.address, "", PGUSER=user, PGPASSWORD=password)

    def test_scripts_run_once_in_order_before_any_client(self):
        scripts = {
            "1.sql": b"SELECT pg_sleep(2); CREATE TABLE steps (id serial, step text);",
            "2 b.sh": b"""psql -U "$POSTGRES_USER" -d "$POSTGRES_DB" -c "INSERT INTO steps (step) VALUES ('sh$UNSET')" """,
            "3.sql.gz": gzip.compress(b"INSERT INTO steps (step) VALUES ('gz')"),
            "README": b"text",
        }
        environment = {"POSTGRES_USER": 'O"Neil', "POSTGRES_DB": "my shop's", "POSTGRES_PASSWORD_FILE": "/run/secrets/password"}
        mounts = volume() | {SCRIPTS: directory(scripts), "/run/secrets": directory({"password": f"{PASSWORD}\n".encode()})}
        for _ in range(2):
            db = self.serve(environment, mounts)
            login = {"PGUSER": 'O"Neil', "PGDATABASE": "my shop's", "PGPASSWORD": PASSWORD}
            self.assertEqual(psql(db.host.address, "SELECT step FROM steps ORDER BY id", **login), "sh\ngz")
            db.stop()
            self.assertNotIn("p:ss", db.wait())

    def test_trust_needs_no_password(self):
        db = self.serve({"POSTGRES_HOST_AUTH_METHOD": "trust"})
        self.assertEqual(psql(db.host.address, "SHOW is_superuser", PGUSER="postgres"), "on")

    def test_a_failed_script_is_not_forgotten(self):
        mounts = volume() | {SCRIPTS: directory({"1.sql": b"SELECT 1 / 0"})}
        self.assertIn("division by zero", self.start({"POSTGRES_PASSWORD": "x"}, mounts).wait(3))
        self.assertIn("did not finish", self.start({"POSTGRES_PASSWORD": "x"}, mounts).wait(1))

    def test_refusals(self):
        self.assertIn("set POSTGRES_PASSWORD", self.start({}).wait(1))
        self.assertIn("shanghai-initialize", self.start({"POSTGRES_DB": "x", "SHANGHAI_JOIN": "db:5434"}).wait(1))
        used = {"/var/lib/postgresql/data": directory({"PG_VERSION": b"17"})}
        self.assertIn("PostgreSQL's data", self.start({"POSTGRES_PASSWORD": "x"}, used).wait(1))

    def test_the_compose_file_forms_a_cluster(self):
        variables = {**os.environ, "POSTGRES_PASSWORD": "secret", "POSTGRES_DB": "shop"}
        services = json.loads(run("docker-compose", "-f", PACKAGING / "compose.yaml", "config", "--format=json", env=variables))["services"]
        job, secret = services.pop("initialize"), {"/run/secrets": directory({"cluster-secret": secrets.token_hex().encode()})}
        proxy = services.pop("proxy")
        nodes = [self.start(service["environment"], secret, name=name) for name, service in services.items()]
        until(lambda: nodes[0].execute(*services["node1"]["healthcheck"]["test"][1:]))
        for _ in range(2):
            self.start(job["environment"], {SCRIPTS: directory({"1.sql": b"CREATE TABLE t AS SELECT 7"})}, job["command"]).wait()
        query = "SELECT count(*), (TABLE t) FROM shanghai.nodes WHERE state = 'live'"
        until(lambda: psql(nodes[2].host.address, query, PGUSER="postgres", PGPASSWORD="secret", PGDATABASE="shop") == "3|7")
        front = self.start(proxy["environment"], secret, proxy["command"], name="proxy")
        until(lambda: front.execute(*proxy["healthcheck"]["test"][1:]))
        self.assertEqual(psql(front.host.address, query, PGUSER="postgres", PGPASSWORD="secret", PGDATABASE="shop"), "3|7")
