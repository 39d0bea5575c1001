"""JupyterHub: manages users, groups, tokens and a user's server through its REST API, across a restart."""

import subprocess
from pathlib import Path
from typing import Any

from program import eventually, expect, http, run, start, stop, url

PIP = ["jupyterhub==6.1.1", "psycopg2-binary==2.9.13"]
NPM = ["configurable-http-proxy@5.1.0"]

TOKEN = "a-token-for-the-test"
SETTINGS = f"""
c.JupyterHub.db_url = {url("postgresql+psycopg2")!r}
c.JupyterHub.ip = "127.0.0.1"
c.JupyterHub.authenticator_class = "dummy"
c.JupyterHub.spawner_class = "simple"
c.JupyterHub.services = [{{"name": "test", "api_token": {TOKEN!r}}}]
c.JupyterHub.load_roles = [{{"name": "admin", "services": ["test"]}}]
c.Authenticator.allow_all = True
# Any HTTP server can stand for the user's notebook.
c.Spawner.cmd = ["sh", "-c", "port=${{JUPYTERHUB_SERVICE_URL##*:}}; exec python -m http.server -b 127.0.0.1 ${{port%%/*}}"]
"""
hubs: list[subprocess.Popen[bytes]] = []


def api(method: str, path: str, body: object = None, token: str = TOKEN) -> Any:
    return http(method, f"http://127.0.0.1:8000/hub/api/{path}", body, {"Authorization": f"token {token}"})


def names(path: str) -> list[str]:
    return [each["name"] for each in api("GET", path)]


def start_hub() -> None:
    hubs.append(start("jupyterhub", "http://127.0.0.1:8000/hub/api"))


def test_migrate() -> None:
    Path("jupyterhub_config.py").write_text(SETTINGS)
    start_hub()


def test_users_and_groups() -> None:
    for name in ("eve", "ada", "dan", "bob"):
        api("POST", f"users/{name}")
    expect(names("users?offset=1&limit=2"), ["ada", "dan"])
    api("POST", "groups/staff", {"users": ["ada", "bob"]})
    api("DELETE", "users/bob")
    expect(api("GET", "groups/staff")["users"], ["ada"])


def test_tokens() -> None:
    token = api("POST", "users/ada/tokens", {"note": "laptop", "expires_in": 3600})
    expect(api("GET", "user", token=token["token"])["groups"], ["staff"])
    api("DELETE", f"users/ada/tokens/{token['id']}")
    expect(api("GET", "users/ada/tokens")["api_tokens"], [])


def test_start_and_stop_a_server() -> None:
    api("POST", "users/ada/server", {"size": "small"})
    expect(eventually(lambda: names("users?state=ready"), "the server", 60), ["ada"])
    expect(api("GET", "users/ada")["servers"][""]["user_options"], {"size": "small"})
    api("DELETE", "users/ada/server")
    eventually(lambda: not names("users?state=active"), "the server to stop", 60)


def test_upgrade_and_restart() -> None:
    stop(hubs.pop())
    run("jupyterhub upgrade-db")
    start_hub()
    expect(names("users"), ["eve", "ada", "dan"])
