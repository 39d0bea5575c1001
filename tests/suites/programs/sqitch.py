"""Sqitch, a migration tool: deploys, verifies and reverts changes, and undoes a deployment that fails."""

from pathlib import Path

from program import expect, run, sql, url

DEBIAN = ["sqitch", "libdbd-pg-perl"]
ENVIRONMENT = {"SQITCH_FULLNAME": "Ada", "SQITCH_EMAIL": "ada@example.com", "SQITCH_PAGER": "cat", "TZ": "UTC"}


def add(name: str, deploy: str, revert: str, verify: str, options: str = "") -> None:
    run(f"sqitch add {name} --note 'Add {name}' {options}")
    for directory, statement in (("deploy", deploy), ("revert", revert), ("verify", verify)):
        Path(directory, f"{name}.sql").write_text(f"BEGIN;\n{statement};\nCOMMIT;\n")


def tables() -> list[str]:
    return sql("SELECT tablename FROM pg_tables WHERE schemaname = 'app' ORDER BY 1")


def test_deploy() -> None:
    run(f"sqitch init shop --engine pg --target {url('db:pg')}")
    add("app", "CREATE SCHEMA app", "DROP SCHEMA app", "SELECT has_schema_privilege('app', 'usage')")
    add("users", "CREATE TABLE app.users (id int PRIMARY KEY)", "DROP TABLE app.users", "TABLE app.users", "-r app")
    run("sqitch tag v1 --note 'First release'")
    add("posts", "CREATE TABLE app.posts (by int REFERENCES app.users)", "DROP TABLE app.posts", "TABLE app.posts", "-r users")
    run("sqitch deploy --verify")
    expect(tables(), ["posts", "users"])


def test_status_and_verify() -> None:
    status = run("sqitch status --show-tags --show-changes")
    assert "Name:     posts" in status and "@v1" in status and "up-to-date" in status, status
    assert "Verify successful" in run("sqitch verify")
    assert "Check successful" in run("sqitch check")


def test_revert_to_tag() -> None:
    run("sqitch revert -y --to @v1")
    expect(tables(), ["users"])


def test_failed_deployment_is_undone() -> None:
    add("broken", "CREATE TABLE app.broken (); SELECT 1 / 0", "DROP TABLE app.broken", "SELECT")
    run("sqitch deploy", status=2)
    expect(tables(), ["users"])


def test_log() -> None:
    log = run("sqitch log --reverse --no-headers --format 'format:%e %n'").splitlines()
    expect(log, ["deploy app", "deploy users", "deploy posts", "revert posts", "deploy posts", "fail broken", "revert posts"])


def test_revert_all() -> None:
    run("sqitch revert -y")
    expect(sql("SELECT to_regnamespace('app') IS NULL"), ["t"])
