"""Gitea, a Git forge: a pushed repository, issues that are numbered and searched, and a pull request that is merged."""

import base64
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from program import (
    DATABASE,
    HOST,
    PASSWORD,
    PORT,
    USER,
    eventually,
    expect,
    http,
    run,
    start,
)

CONDA = ["gitea=1.25.5"]
DEBIAN = ["git"]
ENVIRONMENT = {"GITEA_WORK_DIR": "/tmp/work", "USER": "git"}

# Gitea refuses to run as root.
GITEA = "unshare --map-user=1000 --map-group=1000 gitea --config /tmp/work/app.ini"
GIT = "git -C tea -c user.name=Ada -c user.email=ada@example.com"
REPOSITORY = "repos/ada/tea"
SETTINGS = f"""
[database]
DB_TYPE = postgres
HOST = {HOST}:{PORT}
NAME = {DATABASE}
USER = {USER}
PASSWD = `{PASSWORD}`
[server]
HTTP_ADDR = 127.0.0.1
DISABLE_SSH = true
OFFLINE_MODE = true
[security]
INSTALL_LOCK = true
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
"""


def api(method: str, path: str, body: object = None, user: str = "ada") -> Any:
    login = base64.b64encode(f"{user}:test-password".encode()).decode()
    return http(method, f"http://127.0.0.1:3000/api/v1/{path}", body, {"Authorization": f"Basic {login}"})


def issues(query: str) -> list[int]:
    return [issue["number"] for issue in api("GET", f"{REPOSITORY}/issues?type=issues&{query}")]


def push(branch: str, message: str) -> None:
    Path("tea/README.md").write_text(message)
    run(f"{GIT} add README.md")
    run(f"{GIT} commit --message '{message}'")
    run(f"{GIT} push http://ada:test-password@127.0.0.1:3000/ada/tea.git HEAD:refs/heads/{branch}")
    eventually(lambda: branch in [each["name"] for each in api("GET", f"{REPOSITORY}/branches") or []], branch)


def test_migrate() -> None:
    Path("app.ini").write_text(SETTINGS)
    run(f"{GITEA} migrate")
    for user in ("ada", "bob"):
        account = f"--username {user} --email {user}@example.com --password test-password --must-change-password=false"
        run(f"{GITEA} admin user create {account}")
    start(f"{GITEA} web", "http://127.0.0.1:3000/api/healthz")
    expect([user["login"] for user in api("GET", "users/search")["data"]], ["ada", "bob"])


def test_push() -> None:
    api("POST", "user/repos", {"name": "tea", "private": True, "default_branch": "main"})
    run("git init tea")
    push("main", "Begin")
    expect(api("GET", "repos/search?q=TEA", user="bob")["data"], [])
    api("PUT", f"{REPOSITORY}/collaborators/bob", {"permission": "write"})
    expect([each["full_name"] for each in api("GET", "repos/search?q=TEA", user="bob")["data"]], ["ada/tea"])


def test_issues() -> None:
    label = api("POST", f"{REPOSITORY}/labels", {"name": "bug", "color": "#ff0000"})["id"]
    milestone = api("POST", f"{REPOSITORY}/milestones", {"title": "v1"})["id"]
    for title, labels in (("Kettle leaks", [label]), ("More cups", []), ("Cold tea", [label])):
        api("POST", f"{REPOSITORY}/issues", {"title": title, "labels": labels, "milestone": milestone})
    api("POST", f"{REPOSITORY}/issues/2/comments", {"body": "And a second kettle, @ada"}, "bob")
    expect(issues("labels=bug"), [3, 1])
    expect(issues("q=KETTLE"), [2, 1])
    expect(issues("mentioned_by=ada"), [2])
    notifications = eventually(lambda: api("GET", "notifications"), "a notification")
    expect([each["subject"]["title"] for each in notifications], ["More cups"])


def test_concurrent_issues_get_consecutive_numbers() -> None:
    with ThreadPoolExecutor(4) as pool:
        created = pool.map(lambda n: api("POST", f"{REPOSITORY}/issues", {"title": f"Wish {n}"}), range(12))
        expect(sorted(issue["number"] for issue in created), list(range(4, 16)))


def test_merged_pull_request_closes_its_issue() -> None:
    push("seal", "Seal the kettle")
    pull = api("POST", f"{REPOSITORY}/pulls", {"head": "seal", "base": "main", "title": "Seal", "body": "Fixes #1"})
    path = f"{REPOSITORY}/pulls/{pull['number']}"
    api("POST", f"{path}/reviews", {"event": "APPROVED", "body": "Good"}, "bob")
    eventually(lambda: api("GET", path)["mergeable"], "the check for conflicts")
    api("POST", f"{path}/merge", {"Do": "merge"})
    expect(eventually(lambda: issues("state=closed"), "a closed issue"), [1])
    expect(api("GET", f"{REPOSITORY}/raw/README.md"), "Seal the kettle")
    expect([(each["open_issues"], each["closed_issues"]) for each in api("GET", f"{REPOSITORY}/milestones")], [(2, 1)])


def test_activity() -> None:
    feed = api("GET", f"{REPOSITORY}/activities/feeds?limit=50")
    expect(sum(each["op_type"] == "create_issue" for each in feed), 15)
    by_bob = [each["op_type"] for each in feed if each["act_user"]["login"] == "bob"]
    expect(by_bob, ["approve_pull_request", "comment_issue"])
    expect(sum(each["contributions"] for each in api("GET", "users/bob/heatmap", user="bob")), 2)


def test_delete_repository() -> None:
    api("DELETE", REPOSITORY)
    expect(api("GET", "repos/issues/search?state=all"), [])
    expect(api("GET", "user/repos"), [])
