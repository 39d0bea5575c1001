"""The life of a release of the Helm chart."""

import json
import subprocess
import unittest
from pathlib import Path

import control_plane
from control_plane import api
from kubelet import DEFAULT, Kubelet, secret
from runtime import GATEWAY, PACKAGING, WORK, psql, run, until

VALUES = {
    "image": {"repository": "shanghai"},
    "serviceMonitor": {"enabled": True},
    "backup": {"destination": "s3://backups/db", "credentialsSecret": "s3"},
    "safeStopSeconds": 20,
}
ANY_OBJECT = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
SERVICE_MONITOR = {
    "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
    "spec": {
        "group": "monitoring.coreos.com",
        "scope": "Namespaced",
        "names": {"kind": "ServiceMonitor", "plural": "servicemonitors"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": ANY_OBJECT}],
    },
}


class Chart(unittest.TestCase):
    def setUp(self):
        control_plane.start(self, zones="aaabbc")
        run("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
        api("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "POST", SERVICE_MONITOR)
        s3 = subprocess.Popen(["moto_server", "-H", GATEWAY, "-p", "9000"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(s3.wait)
        self.addCleanup(s3.kill)
        until(lambda: run("curl", "-sX", "PUT", "-w%{http_code}", f"http://{GATEWAY}:9000/backups").endswith("200"))
        variables = {"AWS_ENDPOINT_URL": f"http://{GATEWAY}:9000", "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
        api(f"{DEFAULT}/secrets", "POST", {"metadata": {"name": "s3"}, "stringData": variables})
        self.kubelet = Kubelet()
        self.addCleanup(self.kubelet.stopped.set)

    def deploy(self, **values):
        try:
            command = ["helm", "upgrade", "--install", "--wait", "--timeout=4m", "--values=-", "shanghai", PACKAGING / "helm/shanghai"]
            run(*command, input=json.dumps(VALUES | values))
        finally:
            self.assertFalse(self.kubelet.failures, "\n".join(self.kubelet.failures))
        # An upgrade does not wait for the pods that go.
        until(lambda: len(api(f"{DEFAULT}/pods?fieldSelector=spec.restartPolicy=Always")["items"]) == values.get("replicas", 3))

    def sql(self, query):
        """By the service's name, with a verified certificate."""
        node, authority = self.kubelet.containers["shanghai-0"], Path(WORK, "ca.crt")
        authority.write_text(node.execute("shanghai", "secret", "ca"))
        login = {"PGUSER": "shanghai", "PGPASSWORD": secret("shanghai")["password"].decode()}
        return psql("shanghai.default", query, PGHOSTADDR=node.host.address, PGSSLMODE="verify-full", PGSSLROOTCERT=str(authority), **login)

    def test_install_scale_restart_and_uninstall(self):
        self.deploy()
        zones = "SELECT string_agg(substring(locality, '^region=eu,zone=(.),host=m'), '' ORDER BY locality) FROM shanghai.nodes"
        self.assertEqual(self.sql(zones), "abc")
        self.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) n")
        until(lambda: self.sql("SHOW BACKUPS IN 's3://backups/db'"))
        until(lambda: run("kubectl", "get", "pdb", "shanghai", "-ojsonpath={.status.disruptionsAllowed}") == "1")

        first = self.kubelet.containers["shanghai-0"]
        self.deploy(replicas=4)
        on_fourth = "SELECT count(*) FROM shanghai.ranges WHERE 4 = ANY (voters)"
        until(lambda: self.sql(on_fourth) != "0")
        self.deploy()
        self.assertEqual(self.sql(on_fourth), "0")
        until(lambda: len(api(f"{DEFAULT}/persistentvolumeclaims")["items"]) == 3)
        self.deploy(replicas=4)
        until(lambda: self.sql("SELECT max(node_id) FROM shanghai.nodes WHERE state = 'live'") == "5")
        self.assertIs(first, self.kubelet.containers["shanghai-0"], "scaling restarts no pod")

        # Each pod returns with another address.
        self.deploy(settings={"statement_timeout": 3_600_000, "gc_retention": "2h"})
        settings = "SELECT count(*), current_setting('statement_timeout'), current_setting('gc_retention') FROM t"
        self.assertEqual(self.sql(settings), "1000|1h|2h")

        run("helm", "uninstall", "shanghai")
        until(lambda: all(container.process.poll() == 0 for container in self.kubelet.containers.values()))
        self.assertTrue(secret("shanghai"))
        self.assertEqual(len(api(f"{DEFAULT}/persistentvolumeclaims")["items"]), 3)
