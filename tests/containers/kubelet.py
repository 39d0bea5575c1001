"""Stands in for the kubelets and the DNS: runs each scheduled pod with its volumes, probes and hooks, and reports its status."""

import base64
import collections
import functools
import re
import threading
import time
import traceback
import urllib.request

from control_plane import api
from runtime import GATEWAY, Container, Host, directory, until

DEFAULT = "/api/v1/namespaces/default"


def secret(name):
    return {key: base64.b64decode(value) for key, value in api(f"{DEFAULT}/secrets/{name}")["data"].items()}


def passes(host, container, probe):
    request = container[probe]["httpGet"]
    [port] = [port["containerPort"] for port in container["ports"] if port["name"] == request["port"]]
    try:
        with urllib.request.urlopen(f"http://{host.address}:{port}{request['path']}", timeout=container[probe]["timeoutSeconds"]):
            return True
    except OSError:
        return False


class Kubelet:
    def __init__(self):
        self.containers, self.failures, self.disks = {}, [], collections.defaultdict(directory)
        self.stopped = threading.Event()
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self):
        seen = set()
        while not self.stopped.wait(0.5):
            for pod in api(f"{DEFAULT}/pods")["items"]:
                if "nodeName" in pod["spec"] and pod["metadata"]["uid"] not in seen:
                    seen.add(pod["metadata"]["uid"])
                    host = Host(f"{pod['metadata']['name']}.{pod['spec'].get('subdomain')}.default.svc.cluster.local")
                    threading.Thread(target=self.run_pod, args=[pod, host], daemon=True).start()

    def volume(self, pod, volume):
        match volume:
            case {"secret": source}:
                return directory(secret(source["secretName"]), source["defaultMode"])
            case {"persistentVolumeClaim": claim}:
                return self.disks[api(f"{DEFAULT}/persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]]
            case {"projected": {"sources": [{"serviceAccountToken": token}, {"configMap": files}]}}:
                issued = api(f"{DEFAULT}/serviceaccounts/{pod['spec']['serviceAccountName']}/token", "POST", {"spec": {}})
                texts = api(f"{DEFAULT}/configmaps/{files['name']}")["data"] | {token["path"]: issued["status"]["token"]}
                return directory({name: text.encode() for name, text in texts.items()})
        assert "emptyDir" in volume, volume
        return directory()

    def start(self, pod, host, volumes, container):
        environment = {"KUBERNETES_SERVICE_HOST": GATEWAY, "KUBERNETES_SERVICE_PORT": "6443"}

        def expand(text):
            return re.sub(r"\$\$|\$\((\w+)\)", lambda match: environment.get(match[1], match[0]) if match[1] else "$", text)

        for source in container.get("envFrom", []):
            environment |= {name: value.decode() for name, value in secret(source["secretRef"]["name"]).items()}
        for variable in container["env"]:
            field = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
            environment[variable["name"]] = functools.reduce(dict.get, field.split("."), pod) if field else expand(variable["value"])
        mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in container["volumeMounts"]}
        return Container(host, environment, mounts, *([*map(expand, container.get(part, []))] for part in ("args", "command")))

    def run_pod(self, pod, host):
        name, [main], phase = pod["metadata"]["name"], pod["spec"]["containers"], "Succeeded"
        path = f"{DEFAULT}/pods/{name}"
        try:
            volumes = {volume["name"]: self.volume(pod, volume) for volume in pod["spec"]["volumes"]}
            for container in pod["spec"].get("initContainers", []):
                self.start(pod, host, volumes, container).wait()
            self.containers[name] = running = self.start(pod, host, volumes, main)
            if pod["spec"]["restartPolicy"] == "Always":
                self.supervise(path, main, running)
                api(f"{path}?gracePeriodSeconds=0", "DELETE")
                return
            running.wait()
        except (AssertionError, RuntimeError):
            self.failures.append(traceback.format_exc())
            phase = "Failed"
        api(f"{path}/status", "PATCH", {"status": {"phase": phase}})

    def supervise(self, path, container, running):
        """Until the pod is deleted."""
        host = running.host
        until(lambda: running.process.poll() or passes(host, container, "startupProbe"))
        while "deletionTimestamp" not in api(path)["metadata"]:
            assert passes(host, container, "livenessProbe"), running.log.read_text()
            ready = {"type": "Ready", "status": str(passes(host, container, "readinessProbe"))}
            api(f"{path}/status", "PATCH", {"status": {"phase": "Running", "podIP": host.address, "conditions": [ready]}})
            time.sleep(1)
        running.execute(*container["lifecycle"]["preStop"]["exec"]["command"])
        running.stop()
