"""Programs from PyPI that a workload needs. Each is installed on first use, in an environment of its own."""

import subprocess
import sys
from pathlib import Path


def installed(package: str, version: str, *others: str) -> Path:
    """The directory of the environment's programs."""
    environment = Path.home() / f".cache/shanghai/{package}-{version}"
    complete = environment / "complete"
    if not complete.exists():
        subprocess.run([sys.executable, "-m", "venv", environment], check=True)
        subprocess.run([environment / "bin/pip", "install", "--quiet", f"{package}=={version}", *others], check=True)
        complete.touch()
    return environment / "bin"
