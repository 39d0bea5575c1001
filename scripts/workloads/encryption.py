#!/usr/bin/python3 -B
"""What TPC-B keeps with encryption at rest. It starts its nodes itself."""

import argparse
import os
import secrets
import time
from contextlib import ExitStack

import settings
from feeds import REST_SECONDS, SCALE, cluster, share
from servers import Session, StatementError
from size import pgbench, throughput

KEY_VARIABLE = "SHANGHAI_ENCRYPTION_KEY_COMMAND"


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
        ratios = [throughput("tpcb-like", encrypted) / throughput("tpcb-like", plain) for _ in range(settings.ROUNDS)]
        share(f"{name}: TPC-B with encryption", ratios, 0.9)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    for name, count in (("one node", 1), ("three nodes", 3)):
        measure(name, parser.parse_args().binary, count)


if __name__ == "__main__":
    main()
