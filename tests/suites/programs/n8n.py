"""n8n, which automates workflows: imports and executes one from the command line, and lists it through its server."""

import json
import os
from http.cookiejar import CookieJar
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import HTTPCookieProcessor, build_opener, install_opener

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

NPM = ["n8n@2.41.1"]
ENVIRONMENT = {
    "DB_TYPE": "postgresdb",
    "N8N_DIAGNOSTICS_ENABLED": "false",
    "N8N_VERSION_NOTIFICATIONS_ENABLED": "false",
    "N8N_TEMPLATES_ENABLED": "false",
    "N8N_COMMUNITY_PACKAGES_ENABLED": "false",
    "N8N_LICENSE_AUTO_RENEW_ENABLED": "false",
    # The default engine's prebuilt library crashes conda-forge's Node.js.
    "N8N_EXPRESSION_ENGINE": "legacy",
    "N8N_LISTEN_ADDRESS": "127.0.0.1",
    "N8N_SECURE_COOKIE": "false",
}


def workflow(id: str, trigger: str, parameters: dict[str, str]) -> dict[str, Any]:
    answer = {"mode": "raw", "jsonOutput": '={"answer": {{ 6 * 7 }}}'}
    nodes = [
        {"name": "Start", "type": f"n8n-nodes-base.{trigger}", "typeVersion": 1, "parameters": parameters, "webhookId": id},
        {"name": "Answer", "type": "n8n-nodes-base.set", "typeVersion": 3.4, "parameters": answer},
    ]
    return {
        "id": id,
        "name": id,
        "active": False,
        "nodes": [node | {"id": node["name"], "position": [0, 0]} for node in nodes],
        "connections": {"Start": {"main": [[{"node": "Answer", "type": "main", "index": 0}]]}},
        "settings": {},
    }


def api(method: str, path: str, body: object = None) -> Any:
    return http(method, f"http://127.0.0.1:5678/rest/{path}", body)["data"]


def call_webhook() -> Any:
    """None until the server has registered it, which it does in the background."""
    try:
        return http("GET", "http://127.0.0.1:5678/webhook/answer")
    except HTTPError as error:
        if error.code != 404:
            raise
        return None


def test_migrate_and_import() -> None:
    login = {"HOST": HOST, "PORT": PORT, "USER": USER, "PASSWORD": PASSWORD, "DATABASE": DATABASE}
    os.environ.update({f"DB_POSTGRESDB_{name}": value for name, value in login.items()})
    hook = workflow("hook", "webhook", {"path": "answer", "responseMode": "lastNode"})
    Path("workflows.json").write_text(json.dumps([workflow("manual", "manualTrigger", {}), hook]))
    assert "Successfully imported 2" in run("n8n import:workflow --input=workflows.json")


def test_execute() -> None:
    assert '"answer": 42' in run("n8n execute --id=manual")


def test_server_lists_workflows() -> None:
    start("n8n start", "http://127.0.0.1:5678/healthz/readiness")
    install_opener(build_opener(HTTPCookieProcessor(CookieJar())))
    owner = {"email": "ada@example.com", "firstName": "Ada", "lastName": "L", "password": "A test password 1"}
    api("POST", "owner/setup", owner)
    expect([each["name"] for each in api("GET", "workflows?includeFolders=true&sortBy=name:asc")], ["hook", "manual"])


def test_webhook_executions_are_listed_in_order() -> None:
    api("POST", "workflows/hook/activate", {"versionId": api("GET", "workflows/hook")["versionId"]})
    expect(eventually(call_webhook, "the webhook", 60), {"answer": 42})
    expect([call_webhook() for _ in range(4)], [{"answer": 42}] * 4)
    eventually(lambda: all(each["stoppedAt"] for each in api("GET", "executions")["results"]), "the executions", 60)
    executions = [(each["workflowId"], each["status"]) for each in api("GET", "executions")["results"]]
    expect(executions, [("hook", "success")] * 5 + [("manual", "success")])
