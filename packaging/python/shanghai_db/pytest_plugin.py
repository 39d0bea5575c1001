"""pytest fixtures: a fresh database for each test, cloned from a template that is migrated once.

Nothing starts until a test asks for a fixture. Tests with the same `shanghai` marker share a cluster, and each worker
of pytest-xdist has its own.
"""

from collections.abc import Iterator, Mapping

import pytest

from shanghai_db import Cluster, Database, Migrate, cluster


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "shanghai(nodes=1, settings=None): the cluster of the shanghai_* fixtures")


@pytest.fixture(scope="session")
def shanghai_migrate() -> Migrate | None:
    """Override this, with session scope, to return a function that fills the template at the URL that it gets."""
    return None


@pytest.fixture
def shanghai_cluster(request: pytest.FixtureRequest, _shanghai_pool: "_Pool") -> Iterator[Cluster]:
    """The cluster that the test's `shanghai` marker describes, or one node. Its faults end with the test."""
    marker = request.node.get_closest_marker("shanghai")
    shared = _shanghai_pool.cluster(*marker.args, **marker.kwargs) if marker else _shanghai_pool.cluster()
    yield shared
    try:
        shared._undo_faults()
    except Exception:
        # The next test gets a new cluster.
        shared.close()
        raise


@pytest.fixture
def shanghai_database(
    shanghai_cluster: Cluster, shanghai_migrate: Migrate | None, _shanghai_pool: "_Pool"
) -> Iterator[Database]:
    """A database for this test alone, with what `shanghai_migrate` put in the template."""
    with _shanghai_pool.template(shanghai_cluster, shanghai_migrate).clone() as database:
        yield database


@pytest.fixture(scope="session")
def _shanghai_pool() -> Iterator["_Pool"]:
    pool = _Pool()
    yield pool
    pool.close()


class _Pool:
    """The clusters and templates of a session."""

    def __init__(self) -> None:
        self._clusters: dict[object, Cluster] = {}
        self._templates: dict[object, Database | Exception] = {}

    def cluster(self, nodes: int = 1, settings: Mapping[str, str | int] | None = None) -> Cluster:
        key = (nodes, frozenset((settings or {}).items()))
        if key not in self._clusters or self._clusters[key].is_closed:
            self._clusters[key] = cluster(nodes, settings=settings)
        return self._clusters[key]

    def template(self, cluster: Cluster, migrate: Migrate | None) -> Database:
        """A migration that failed is not run again for each test."""
        key = (cluster, migrate)
        if key not in self._templates:
            try:
                self._templates[key] = cluster.create_database(migrate)
            except Exception as error:
                self._templates[key] = error
                raise
        template = self._templates[key]
        if isinstance(template, Exception):
            pytest.fail(f"the migration failed in an earlier test: {template!r}", pytrace=False)
        return template

    def close(self) -> None:
        for shared in self._clusters.values():
            shared.close()
