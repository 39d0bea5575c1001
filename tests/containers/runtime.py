"""Runs containers from the unpacked image: as its user, on a read-only root, with namespaces for the network and the processes."""

import itertools
import json
import os
import shlex
import signal
import subprocess
import tempfile
import time
from pathlib import Path

PACKAGING = Path(__file__).parents[2] / "packaging"
WORK = Path(os.environ["TMPDIR"])
ROOT = WORK / "bundle/rootfs"
GATEWAY = "10.77.0.1"
numbers = itertools.count(2)


def run(*command, **options):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False, timeout=900, **options)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def until(condition, seconds=180):
    """A failed assertion counts as false until the time is over."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            assert condition(), "timed out"
            return
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.3)


def blob(descriptor):
    return json.loads((WORK / "layout/blobs" / descriptor["digest"].replace(":", "/")).read_text())


IMAGE = blob(blob(json.loads((WORK / "layout/index.json").read_text())["manifests"][0])["config"])["config"]
NAMES = {"localhost": "127.0.0.1"}
run("sh", "-ec", f"ip link set lo up; ip link add hub up type bridge; ip address add {GATEWAY}/24 dev hub")


def directory(files=None, mode=0o644):
    """As Kubernetes makes a volume: root owns it, and the group may write."""
    path = Path(tempfile.mkdtemp())
    os.chown(path, 0, 999)
    path.chmod(0o2775)
    for name, content in (files or {}).items():
        (path / name).write_bytes(content)
        (path / name).chmod(mode)
    return path


def volume(at="/var/lib/postgresql"):
    """As Docker makes one: a copy of the image's directory."""
    path = directory()
    run("cp", "-aT", f"{ROOT}{at}", path)
    return {at: path}


class Host:
    """A network namespace with a new address, which `name` then stands for."""

    def __init__(self, name="db"):
        number = next(numbers)
        self.address = NAMES[name] = f"10.77.0.{number}"
        (ROOT / "etc/hosts").write_text("".join(f"{address} {name}\n" for name, address in dict(NAMES).items()))
        namespace = WORK / f"net-{number}"
        namespace.touch()
        run("unshare", f"--net={namespace}", "true")
        self.enter = ["nsenter", f"--net={namespace}"]
        run("ip", "link", "add", f"v{number}", "up", "master", "hub", "type", "veth", "peer", "eth0", "netns", namespace)
        run(*self.enter, "sh", "-ec", f"ip link set lo up; ip link set eth0 up; ip address add {self.address}/24 dev eth0")


class Container:
    def __init__(self, host, environment, mounts, args=None, entrypoint=None):
        mounts = {"/dev": "/dev", "/proc": "/proc", **mounts}
        steps = [["mount", "--bind", "-oro", ROOT, ROOT]]
        for target, source in mounts.items():
            Path(f"{ROOT}{target}").mkdir(parents=True, exist_ok=True)
            steps.append(["mount", "--rbind", source, f"{ROOT}{target}"])
        script = "".join(shlex.join(map(str, step)) + ";" for step in steps) + 'exec "$@"'
        variables = [*IMAGE["Env"], *(f"{name}={value}" for name, value in environment.items())]
        self.inside = [*host.enter, "unshare", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", script, "sh"]
        self.inside += ["chroot", f"--userspec={IMAGE['User']}", ROOT, "/usr/bin/env", "-i", *variables]
        self.host, self.log = host, directory() / "log"
        command = entrypoint + (args or []) if entrypoint else IMAGE["Entrypoint"] + (args or IMAGE["Cmd"])
        with self.log.open("w") as log:
            self.process = subprocess.Popen(self.inside + command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def execute(self, *command):
        if self.process.poll() is not None:
            raise RuntimeError(self.log.read_text())
        return run(*self.inside, *command, stdin=subprocess.DEVNULL)

    def wait(self, status=0):
        assert self.process.wait(300) == status, self.log.read_text()
        return self.log.read_text()

    def stop(self):
        if self.process.poll() is None:
            pid = self.process.pid
            os.kill(int(Path(f"/proc/{pid}/task/{pid}/children").read_text()), signal.SIGTERM)
            self.wait()


def psql(address, sql, **variables):
    return run("psql", "-XAtqw", "-h", address, "-p", 5432, "-c", sql, env={**os.environ, **variables})
