"""What `helm template` makes of the chart, and what its scripts do. `make check T=helm_chart` runs it."""

import http.server
import json
import os
import ssl
import subprocess
import tempfile
import threading
import unittest
from pathlib import Path

import yaml

CHART = Path(__file__).resolve().parents[2] / "packaging/helm/shanghai"
HELM = Path.home() / ".cache/shanghai/helm/bin/helm"


def template(*flags, values=""):
    command = [HELM, "template", "shanghai", CHART, "--set=image.repository=r", "--values=-", *flags]
    return subprocess.run(command, input=values, capture_output=True, text=True, check=False)


def render(*flags, values=""):
    """The objects by kind and name."""
    result = template(*flags, values=values)
    assert result.returncode == 0, result.stderr
    return {(own["kind"], own["metadata"]["name"]): own for own in yaml.safe_load_all(result.stdout) if own}


def pod(objects, kind="StatefulSet", name="shanghai"):
    return objects[kind, name]["spec"]["template"]["spec"]


def node(*flags, values=""):
    return pod(render(*flags, values=values))["containers"][0]


class Values(unittest.TestCase):
    def test_every_group_of_options_refuses_unknown_keys(self):
        defaults = yaml.safe_load((CHART / "values.yaml").read_text())
        groups = [name for name, value in defaults.items() if isinstance(value, dict) and value]
        values = {name: {f"not-{name}": 1} for name in [*groups, "encryption"]} | {"encrypton": True}
        result = template(values=json.dumps(values))
        self.assertNotEqual(result.returncode, 0)
        for key in ["encrypton", "not-encryption", *(f"not-{name}" for name in groups)]:
            self.assertIn(f"'{key}'", result.stderr)

    def test_values_that_would_mean_something_else_are_refused(self):
        for flag in [
            "--set-string=encryption=false",
            "--set=oneNodePerMachine=no",
            "--set=localityFromLabels.enabled=false",
            "--set=settings.plpgsql.variable_conflict=error",
        ]:
            self.assertIn("schema", template("--set=existingSecret=s", flag).stderr, flag)

    def test_encryption_follows_its_switch(self):
        for switch, expected in [("=true", True), ("=yes", True), (".enabled=true", True), ("=false", False), (".enabled=false", False)]:
            names = [own["name"] for own in node(f"--set=existingSecret=s,encryption{switch}")["env"]]
            self.assertEqual("SHANGHAI_ENCRYPTION_KEY_FILE" in names, expected, switch)

    def test_numbers_keep_their_digits(self):
        objects = render(values="{image: {tag: 20270102}, existingSecret: 20270103, safeStopSeconds: 1000000}")
        container = pod(objects)["containers"][0]
        self.assertEqual(container["image"], "r:20270102")
        self.assertEqual(pod(objects)["volumes"][1]["secret"]["secretName"], "20270103")
        self.assertEqual(container["lifecycle"]["preStop"]["exec"]["command"][-2:], ["1000000", "5480"])
        self.assertEqual(node(values="image: {tag: 1.5}")["image"], "r:1.5")
        self.assertIn("in quotes", template(values="image: {tag: 20270102030405061}").stderr)

    def test_values_of_a_parent_chart_and_removed_defaults_are_accepted(self):
        container = node(values="{global: {a: 1}, enabled: true, image: {tag: null}, resources: {limits: null}}")
        self.assertEqual((container["image"], list(container["resources"])), ("r:0.4.0", ["requests"]))


class Proxy(unittest.TestCase):
    FLAGS = "--set=existingSecret=s,serviceMonitor.enabled=true"

    def test_it_is_off_by_default_and_changes_no_other_object(self):
        without, objects = render(self.FLAGS), render(self.FLAGS, "--set=proxy.enabled=true")
        self.assertIn(("Deployment", "shanghai-proxy"), objects)
        self.assertEqual({key: own for key, own in objects.items() if "proxy" not in key[1]}, without)

    def test_no_selector_mixes_nodes_and_proxies(self):
        objects = render(self.FLAGS, "--set=proxy.enabled=true")
        pods = {name: own["spec"]["template"]["metadata"]["labels"] for (kind, name), own in objects.items() if kind in ("StatefulSet", "Deployment")}
        for (kind, name), own in objects.items():
            if kind in ("StatefulSet", "Deployment", "Service", "PodDisruptionBudget"):
                selector = own["spec"]["selector"].get("matchLabels", own["spec"]["selector"])
                selected = [owner for owner, labels in pods.items() if selector.items() <= labels.items()]
                self.assertEqual(selected, ["shanghai-proxy" if "proxy" in name else "shanghai"], (kind, name))

    def test_it_gets_a_temporary_directory_and_no_other_secret_than_the_clusters(self):
        spec = pod(render("--set=proxy.enabled=true"), "Deployment", "shanghai-proxy")
        volumes = {own["name"]: own for own in spec["volumes"]}
        mounts = {own["mountPath"]: volumes[own["name"]] for own in spec["containers"][0]["volumeMounts"]}
        self.assertIn("emptyDir", mounts["/tmp"])
        self.assertEqual([own["key"] for own in mounts["/etc/shanghai"]["secret"]["items"]], ["cluster-secret"])

    def test_values_of_an_earlier_chart_need_no_defaults(self):
        self.assertNotIn(("Deployment", "shanghai-proxy"), render(values="proxy: null"))
        objects = render(values="proxy: {enabled: true, replicas: null, resources: null, env: null, service: null}")
        self.assertEqual(objects["Deployment", "shanghai-proxy"]["spec"]["replicas"], 2)
        self.assertEqual(objects["Service", "shanghai-proxy"]["spec"]["type"], "ClusterIP")


class ScaleDown(unittest.TestCase):
    def setUp(self):
        self.objects = render()
        self.job = pod(self.objects, "Job", "shanghai-scale-down")

    def test_argo_cd_runs_the_job_after_its_account_and_before_the_rest(self):
        annotations = {key: own["metadata"].get("annotations", {}) for key, own in self.objects.items()}
        waves = {key: int(own.get("argocd.argoproj.io/sync-wave", 0)) for key, own in annotations.items()}
        job = ("Job", "shanghai-scale-down")
        self.assertEqual(annotations[job]["argocd.argoproj.io/hook"], "Sync")
        earlier = {("ServiceAccount", self.job["serviceAccountName"]), ("Role", "shanghai-read-scale"), ("RoleBinding", "shanghai-read-scale")}
        self.assertEqual({key for key in waves if waves[key] < waves[job]}, earlier)
        self.assertEqual([key for key in waves if waves[key] == waves[job]], [job])
        self.assertEqual([own["secret"]["optional"] for own in self.job["volumes"] if "secret" in own], [True])

    def test_the_job_passes_without_a_stateful_set_but_not_without_access(self):
        self.assertEqual(self.run_job(404), (0, "", []))
        self.assertEqual(self.run_job(403), (1, "", []))

    def test_the_job_decommissions_the_nodes_that_go(self):
        call = "decommission --rpc-addr shanghai-3.shanghai-nodes.default.svc.cluster.local:5434\n"
        claim = "/api/v1/namespaces/default/persistentvolumeclaims/data-shanghai-3?pretty=true"
        self.assertEqual(self.run_job(200), (0, call, [claim]))

    def run_job(self, status):
        """Against an API server that answers with `status`. Returns the exit status, the calls of the binary, and what was deleted."""
        deleted = []

        class Api(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                body = json.dumps({"spec": {"replicas": 4}}, indent=2).encode()
                self.send_response_only(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def do_DELETE(self):
                deleted.append(self.path)
                self.do_GET()

        with tempfile.TemporaryDirectory() as mount, http.server.HTTPServer(("127.0.0.1", 0), Api) as server:
            Path(mount, "token").write_text("test")
            certify = "openssl req -x509 -newkey ed25519 -nodes -keyout key -out ca.crt -subj /CN=api -addext subjectAltName=IP:127.0.0.1"
            subprocess.run(certify.split(), cwd=mount, capture_output=True, check=True)
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(f"{mount}/ca.crt", f"{mount}/key")
            server.socket = tls.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
            container = self.job["containers"][0]
            script = 'shanghai() { echo "$@"; }\n' + container["command"][-1].replace("/etc/api", mount)
            env = {own["name"]: own["value"] for own in container["env"]}
            env |= {"PATH": os.environ["PATH"], "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(server.server_port)}
            result = subprocess.run(["bash", "-c", script], env=env, capture_output=True, text=True, check=False)
            server.shutdown()
        return result.returncode, result.stdout, deleted


if __name__ == "__main__":
    unittest.main()
