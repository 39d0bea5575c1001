"""Installs what a file in `programs` declares, into a directory of that program's own."""

import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

SETUP = Path(__file__).parents[2] / "scripts/setup"
# Installs Python packages many times faster than pip, and stores a file once for all programs.
UV = "uv==0.13.8"


@dataclass(frozen=True)
class Installation:
    prefix: Path
    # Into the virtual environment `prefix/python`, which every program has.
    pip: list[str] = field(default_factory=list)
    # Into `prefix/node_modules`, without their install scripts.
    npm: list[str] = field(default_factory=list)
    # From conda-forge, into `prefix/conda`.
    conda: list[str] = field(default_factory=list)
    # Into the system, in the version that its release of Debian has.
    debian: list[str] = field(default_factory=list)

    def path(self) -> str:
        return ":".join(str(self.prefix / part) for part in ("python/bin", "node_modules/.bin", "conda/bin"))

    def provide(self) -> None:
        """Does nothing if exactly these packages are there."""
        if self.debian:
            subprocess.check_call([SETUP, *self.debian])
        record, wanted = self.prefix / "installed", repr([self.pip, self.npm, self.conda])
        if record.exists() and record.read_text() == wanted:
            return
        print(f"installing {self.prefix.name}", flush=True)
        shutil.rmtree(self.prefix, ignore_errors=True)
        python = self.prefix / "python"
        subprocess.check_call(["/usr/bin/python3", "-m", "venv", "--without-pip", python])
        if self.pip:
            subprocess.check_call([self.uv(), "pip", "install", "--quiet", f"--python={python}", *self.pip])
        if self.conda:
            options = ["--yes", "--quiet", f"--prefix={self.prefix}/conda", "--override-channels", "--channel=conda-forge"]
            subprocess.check_call(["micromamba", "create", *options, *self.conda])
        if self.npm:
            options = ["--loglevel=error", "--ignore-scripts", "--no-audit", "--no-fund", f"--prefix={self.prefix}"]
            subprocess.check_call(["npm", "install", *options, *self.npm])
        record.write_text(wanted)

    def uv(self) -> Path:
        directory = self.prefix.with_name(UV)
        if not (directory / "bin/uv").exists():
            subprocess.check_call(["/usr/bin/python3", "-m", "venv", directory])
            subprocess.check_call([directory / "bin/pip", "install", "--quiet", UV])
        return directory / "bin/uv"
