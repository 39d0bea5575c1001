"""The parts of scripts/bench by name. Each gets servers of its own, so it measures the same alone, in a full run or after a resume."""

import importlib
from collections.abc import Callable

import advice
import ageing
import applications
import backlog
import backup
import bulk
import calls
import catalogs
import cold
import distance
import edge_backlog
import edge_cost
import encryption
import events
import everyday
import expiry
import failover
import feeds
import fixture
import large
import limits
import memory
import migrations
import mixed
import one_node
import overload
import postgresql
import proxies
import scale_out
import schema
import sequences
import shop
import size
import standby
import sysbench
import three_nodes
import tls
import tpcc
import tpch
import tpch_cluster
import tpch_large
import traffic
import uptime
import values
import ycsb
from processes import Programs
from servers import Pair, Server

Part = Callable[[Programs], None]
Workload = Callable[[Pair[Server]], None]

# These can also run against servers that somebody else has started: see run.py.
WORKLOADS: dict[str, Workload] = {
    "sysbench": sysbench.run,
    "tpcc": tpcc.run,
    "tpch": tpch.run,
    "events": events.run,
    "mixed": mixed.run,
    "shop": shop.run,
    "growth": shop.run_growth,
    "applications": applications.run,
    "everyday": everyday.run,
    "calls": calls.run,
    "catalogs": catalogs.run,
    "overload": overload.run,
    "size": size.run,
    "vectors": lambda servers: importlib.import_module("vectors").run(servers),  # only it needs NumPy
}


def on_new_servers(workload: Workload, *options: str, nodes: int = 1, flags: tuple[str, ...] = ()) -> Part:
    """The options are PostgreSQL's, and the flags Shanghai's."""

    def run(programs: Programs) -> None:
        with postgresql.beside_shanghai(programs, *options, nodes=nodes, flags=flags) as both:
            workload(postgresql.servers_of(both))

    return run


# What `make bench` runs. Together they should take at most an hour on two cores.
STANDARD: dict[str, Part] = {
    "pgbench": one_node.run,
    "split": on_new_servers(one_node.run_split),
    "ycsb": on_new_servers(ycsb.run),
    "sysbench": on_new_servers(sysbench.run),
    "tpcc": on_new_servers(tpcc.run),
    "memory": memory.run,
    "cluster": three_nodes.run_commits,
    "levels": three_nodes.run_levels,
    "tls": tls.run,
    "distance": distance.run,
    "shop": on_new_servers(shop.run),
    "growth": on_new_servers(shop.run_growth),
    "calls": on_new_servers(calls.run, nodes=3),
    "applications": on_new_servers(applications.run),
    "catalogs": on_new_servers(catalogs.run),
    "copy": on_new_servers(bulk.run_copy),
    "scans": on_new_servers(bulk.run_scans),
    "tpch": on_new_servers(tpch.run),
    "mixed": on_new_servers(mixed.run),
    "traffic": traffic.run,
}
ONLY_IF_NAMED: dict[str, Part] = {
    "everyday": on_new_servers(everyday.run),
    "ageing": ageing.run,
    "advice": advice.run,
    "backlog": backlog.run,
    "edge": edge_backlog.run,
    "edges": edge_cost.run,
    "events": on_new_servers(events.run),
    "tpch_cluster": tpch_cluster.run,
    "tpch_large": tpch_large.run,
    "size": on_new_servers(size.run, "--shared_buffers=2GB"),
    "cold": cold.run,
    "large": large.run,
    "backup": backup.run,
    "standby": standby.run,
    "scale": scale_out.run,
    "migrations": migrations.run,
    # A split by load would count as an election.
    "overload": on_new_servers(overload.run, nodes=3, flags=("--set", "range_requests_max=0")),
    "limits": limits.run,
    "fixture": fixture.run,
    "schema": schema.run,
    "feeds": feeds.run,
    "vectors": on_new_servers(WORKLOADS["vectors"]),
    "expiry": expiry.run,
    "sequences": sequences.run,
    "encryption": encryption.run,
    "values": on_new_servers(values.run_speed),
    "huge": values.run_cluster,
    "failover": failover.run,
    "uptime": uptime.run_shanghai,
    "uptime_patroni": uptime.run_patroni,
    "proxy_cost": proxies.run_cost,
}
ALL = STANDARD | ONLY_IF_NAMED

# Arguments of scripts/setup.
PACKAGES = {
    "sysbench": ["sysbench:sysbench"],
    "tpcc": ["sysbench:sysbench"],
    "vectors": ["python3-numpy", "libopenblas0-serial"],
    "uptime": ["javac:default-jdk-headless", "libpostgresql-jdbc-java"],
    "uptime_patroni": ["javac:default-jdk-headless", "libpostgresql-jdbc-java", "etcd:etcd-server", "haproxy"],
    "migrations": ["ruby-activerecord", "ruby-pg"],
    "proxy_cost": ["pgbouncer"],
}
