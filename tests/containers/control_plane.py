"""Kubernetes' own API server, controllers and scheduler."""

import json
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request

from runtime import GATEWAY, WORK, run, until

SERVER, TOKEN = f"https://{GATEWAY}:6443", secrets.token_hex()
KEY, CERTIFICATE = WORK / "api.key", WORK / "api.crt"


def api(path, method="GET", body=None):
    """None for an object that does not exist."""
    kind = "merge-patch+json" if method == "PATCH" else "json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": f"application/{kind}"}
    request = urllib.request.Request(SERVER + path, body and json.dumps(body).encode(), headers, method=method)
    try:
        with urllib.request.urlopen(request, context=ssl.create_default_context(cafile=CERTIFICATE)) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as error:
        assert error.code == 404, error.read()
        return None


def start(test, zones):
    """With a machine for each of `zones`."""

    def spawn(*command):
        with (WORK / f"{command[0]}.log").open("w") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log, cwd=WORK)
        test.addCleanup(process.wait)
        test.addCleanup(process.kill)

    subject = ["-subj", "/CN=api", "-addext", f"subjectAltName=IP:{GATEWAY}"]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", KEY, "-out", CERTIFICATE, *subject)
    (WORK / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
    spawn("etcd")
    spawn(
        "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={GATEWAY}", "--authorization-mode=RBAC",
        "--token-auth-file=tokens", f"--tls-cert-file={CERTIFICATE}", f"--tls-private-key-file={KEY}",
        f"--service-account-issuer={SERVER}", f"--service-account-key-file={KEY}", f"--service-account-signing-key-file={KEY}",
    )
    run("kubectl", "config", "set-cluster", "test", f"--server={SERVER}", f"--certificate-authority={CERTIFICATE}")
    run("kubectl", "config", "set-credentials", "admin", f"--token={TOKEN}")
    run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=admin")
    run("kubectl", "config", "use-context", "test")
    until(lambda: run("kubectl", "get", "--raw", "/readyz"))
    options = ["--kubeconfig=.kube/config", "--leader-elect=false", "--secure-port=0"]
    spawn("kube-scheduler", *options)
    spawn("kube-controller-manager", *options, "--controllers=*,-nodelifecycle", f"--root-ca-file={CERTIFICATE}", "--flex-volume-plugin-dir=plugins")
    for number, zone in enumerate(zones):
        name = f"m{number}"
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/region": "eu", "topology.kubernetes.io/zone": zone}
        metadata = {"name": name, "labels": labels}
        api("/api/v1/nodes", "POST", {"metadata": metadata, "status": {"capacity": {"cpu": "8", "memory": "32Gi", "pods": "9"}}})
        api(f"/api/v1/nodes/{name}", "PATCH", {"spec": {"taints": []}})
        disk = {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": f"{WORK}/unused"}}
        api("/api/v1/persistentvolumes", "POST", {"metadata": {"name": name}, "spec": disk})
