"""What TPC-B keeps with encryption at rest. It starts its nodes itself."""

import os
import secrets
import time
from contextlib import ExitStack
from statistics import mean

import pgbench
import report
import settings
from feeds import CLUSTERS, REST_SECONDS
from figures import Series
from processes import Programs, cluster, transfer_leaders
from servers import Server, Session, StatementError

KEY_VARIABLE = "SHANGHAI_ENCRYPTION_KEY_COMMAND"
TURN_SECONDS = max(1, settings.SECONDS_EACH // 2)


def rate(server: Server) -> float:
    # Otherwise it would depend on whether the clients' node happens to lead.
    transfer_leaders(Session(server), to_this_node=True)
    return pgbench.tpcb(server, TURN_SECONDS)


def rates_in_turns(encrypted: Server, plain: Server) -> tuple[float, float]:
    """The turns are symmetric, so that a drift of the machine's speed cancels out."""
    first, without, last = rate(encrypted), [rate(plain), rate(plain)], rate(encrypted)
    return mean([first, last]), mean(without)


def measure(name: str, binary: str, count: int) -> None:
    with ExitStack() as running:
        plain = running.enter_context(cluster(binary, count))[0].server
        os.environ[KEY_VARIABLE] = f"echo {secrets.token_hex(32)}"
        try:
            encrypted = running.enter_context(cluster(binary, count))[0].server
        finally:
            del os.environ[KEY_VARIABLE]
        if Session(encrypted).query("SELECT bool_and(key_id <> 'plain') FROM shanghai.encryption_keys") != [("t",)]:
            raise StatementError(name, "the nodes do not encrypt")
        for server in (plain, encrypted):
            pgbench.load(server)
        time.sleep(REST_SECONDS)
        with_keys, without = zip(*(rates_in_turns(encrypted, plain) for _ in range(2 * settings.ROUNDS)), strict=True)
        report.cost(f"TPC-B with encryption, {name}", Series(with_keys), Series(without), 0.9)


def run(programs: Programs) -> None:
    for name, count in CLUSTERS.items():
        measure(name, programs.binary, count)
