#!/usr/bin/python3 -B
"""What TPC-B keeps with encryption at rest. It starts its nodes itself."""

import argparse
import os
import secrets
import time
from contextlib import ExitStack

import settings
from feeds import REST_SECONDS, SCALE, cluster, share
from processes import transfer_leaders
from servers import Server, Session, StatementError
from size import pgbench, throughput

KEY_VARIABLE = "SHANGHAI_ENCRYPTION_KEY_COMMAND"
TURN_SECONDS = max(1, settings.SECONDS_EACH // 4)


def rate(server: Server) -> float:
    # Otherwise it would depend on whether the clients' node happens to lead.
    transfer_leaders(Session(server), to_this_node=True)
    return throughput("tpcb-like", server, TURN_SECONDS)


def share_in_turns(encrypted: Server, plain: Server) -> float:
    """The turns are symmetric, so that a drift of the machine's speed cancels out."""
    first, plain_rates, last = rate(encrypted), rate(plain) + rate(plain), rate(encrypted)
    return (first + last) / plain_rates


def measure(name: str, binary: str, count: int) -> None:
    with ExitStack() as running:
        plain = running.enter_context(cluster(binary, count)).server
        os.environ[KEY_VARIABLE] = f"echo {secrets.token_hex(32)}"
        encrypted = running.enter_context(cluster(binary, count)).server
        del os.environ[KEY_VARIABLE]
        if Session(encrypted).query("SELECT bool_and(key_id <> 'plain') FROM shanghai.encryption_keys") != [("t",)]:
            raise StatementError(name, "the nodes do not encrypt")
        for server in (plain, encrypted):
            pgbench(server, "-i", "-q", "-s", SCALE)
        time.sleep(REST_SECONDS)
        ratios = [share_in_turns(encrypted, plain) for _ in range(3 * settings.ROUNDS)]
        share(f"{name}: TPC-B with encryption", ratios, 0.9)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    for name, count in (("one node", 1), ("three nodes", 3)):
        measure(name, parser.parse_args().binary, count)


if __name__ == "__main__":
    main()
