"""Nodes of their own with TPC-H's tables, for measurements without PostgreSQL."""

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile, TemporaryDirectory

import settings
import tpch
from processes import Node, free_ports, starting_node, wait_until
from servers import HERE, Server

KEPT = Path.home() / ".cache/shanghai/bench"


@contextmanager
def loaded(binary: str, count: int, scale: float) -> Iterator[list[Node]]:
    """A cluster of one or three nodes, each with a replica of every range. KEEP_DATA keeps their directories."""
    with ExitStack() as stack:
        parent = KEPT if settings.KEEP_DATA else Path(stack.enter_context(TemporaryDirectory()))
        directory = parent / f"tpch_{scale:g}_on_{count}"
        # Written after the load. Nodes find each other again at the same ports.
        record = directory / "ports.json"
        is_loaded = record.exists()
        if not is_loaded:
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir(parents=True)
        ports: list[int] = json.loads(record.read_text()) if is_loaded else free_ports(3 * count)
        join = ["--join=" + ",".join(f"127.0.0.1:{port}" for port in ports[1::3])] if count > 1 else []
        nodes = [
            stack.enter_context(starting_node([binary], directory / str(at), ports[3 * at : 3 * at + 3], *join))
            for at in range(count)
        ]
        is_replicated = f"min(cardinality(voters)) = {count} FROM shanghai.ranges"
        for node in nodes:
            wait_until(node.server, is_replicated)
        if not is_loaded:
            load(nodes[0].server, scale)
            wait_until(nodes[0].server, is_replicated)
            record.write_text(json.dumps(ports))
        yield nodes


def load(server: Server, scale: float) -> None:
    """Each table's rows go through a pipe from the generator, so no file or buffer holds them."""

    def from_program(file: re.Match[str]) -> str:
        command = shlex.join([*tpch.generator(scale), "--stdout", f"--tables={file[1]}"])
        return "FROM PROGRAM '" + command.replace("'", "''") + "'"

    with NamedTemporaryFile("w") as script:
        script.write(re.sub(r"FROM '(\w+)\.csv'", from_program, (HERE / "tpch_load.sql").read_text()))
        script.flush()
        server.psql("-f", script.name, "-c", "ANALYZE", "-c", "CHECKPOINT")
