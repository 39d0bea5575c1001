"""Temporary Shanghai clusters for tests.

    with shanghai_db.cluster(3) as cluster, cluster.create_database() as database:
        cluster.partition(3)
        ...  # connect to database.url_at(3) with any PostgreSQL driver

The binary does the work. This module only sends it requests.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Self
from urllib.parse import urlsplit

from shanghai_db._control import BINARY, Control, Error

__all__ = ["BINARY", "Cluster", "Database", "Error", "Migrate", "Node", "cluster"]

Migrate = Callable[[str], object]
"""Fills the database with this URL, and closes its connections to it."""


def cluster(nodes: int = 1, *, settings: Mapping[str, str | int] | None = None) -> "Cluster":
    """Starts 1 to 9 nodes, and returns when they serve. They end with this process at the latest."""
    options = [f"-c{name}={value}" for name, value in (settings or {}).items()]
    return Cluster(Control([f"--nodes={nodes}", *options]))


@dataclass(frozen=True)
class Node:
    id: int
    url: str
    """Of the database `shanghai`."""
    dashboard: str
    log: Path


class Cluster:
    """Nodes are numbered from 1. Leaving a `with` block closes the cluster."""

    def __init__(self, control: Control) -> None:
        self._control = control
        self._has_faults = False
        self.directory = Path(control.greeting["directory"])
        self.nodes = tuple(
            Node(node["id"], node["url"], node["dashboard"], Path(node["log"])) for node in control.greeting["nodes"]
        )

    @property
    def url(self) -> str:
        """Of the database `shanghai` at node 1."""
        return self.nodes[0].url

    @property
    def is_closed(self) -> bool:
        """Whether `close` was called, or a request found that the cluster has ended."""
        return self._control.is_closed

    def node(self, id: int) -> Node:
        if not 1 <= id <= len(self.nodes):
            raise Error(f"there is no node {id}: the nodes are 1 to {len(self.nodes)}")
        return self.nodes[id - 1]

    def create_database(self, migrate: Migrate | None = None) -> "Database":
        """A new database. If `migrate` fails to fill it, it is dropped."""
        database = Database(self, self._control.request({"command": "create_database"})["database"])
        try:
            if migrate:
                result = migrate(database.url)
                if hasattr(result, "__await__"):
                    raise TypeError("the migration is asynchronous: pass `lambda url: asyncio.run(migrate(url))`")
        except Exception:
            database.drop()
            raise
        return database

    def kill(self, node: int) -> None:
        """Ends the node with SIGKILL. It keeps its ports and its data."""
        self._inject({"command": "kill", "node": node})

    def pause(self, node: int) -> None:
        """Stops the node with SIGSTOP."""
        self._inject({"command": "pause", "node": node})

    def partition(self, *nodes: int) -> None:
        """Cuts the links between these nodes and all others. Clients still reach every node."""
        self._inject({"command": "partition", "nodes": nodes})

    def delay(self, milliseconds: int, *, node: int | None = None) -> None:
        """Delays each direction of all links between nodes, or of one node's. 0 removes the delay."""
        self._inject({"command": "delay", "milliseconds": milliseconds} | ({} if node is None else {"node": node}))

    def heal(self) -> None:
        """Undoes all faults, and returns when every node serves and has caught up."""
        self._control.request({"command": "heal"})
        self._has_faults = False

    def catch_up(self) -> None:
        """Returns when eventual reads see all earlier commits, on each node that runs and is not cut off."""
        self._control.request({"command": "catch_up"})

    def close(self) -> None:
        """Ends the nodes and removes their files."""
        self._control.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _inject(self, fault: Mapping[str, object]) -> None:
        self._control.request(fault)
        self._has_faults = True

    def _undo_faults(self) -> None:
        if self._has_faults and not self.is_closed:
            self.heal()


class Database:
    """Leaving a `with` block drops the database."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self._is_dropped = False

    @property
    def url(self) -> str:
        """At node 1."""
        return self.url_at(1)

    def url_at(self, node: int) -> str:
        return urlsplit(self.cluster.node(node).url)._replace(path=f"/{self.name}").geturl()

    def clone(self) -> "Database":
        """A new database with this one as its template."""
        answer = self.cluster._control.request({"command": "create_database", "template": self.name})
        return Database(self.cluster, answer["database"])

    def drop(self) -> None:
        """Ends the database's sessions and drops it. That needs a majority, so the cluster is healed first."""
        if self._is_dropped or self.cluster.is_closed:
            return
        self.cluster._undo_faults()
        self.cluster._control.request({"command": "drop_database", "database": self.name})
        self._is_dropped = True

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.drop()
