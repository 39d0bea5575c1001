"""TPC-B on two clusters in turns. Only one has a secret, and with it TLS between nodes and enforced privileges."""

import subprocess
from tempfile import NamedTemporaryFile

import pgbench
import report
import rounds
from processes import Programs, cluster, transfer_leaders
from servers import Server, Session


def run(programs: Programs) -> None:
    with NamedTemporaryFile() as secret:
        subprocess.run([programs.binary, "secret", "new"], stdout=secret, check=True)
        flag = f"--cluster-secret-file={secret.name}"
        with cluster(programs.binary, 3, flag) as secure, cluster(programs.binary, 3) as clear:
            servers = [secure[0].server, clear[0].server]
            for server in servers:
                pgbench.load(server)
            with_tls, without = rounds.in_turns(servers, rate)
    report.cost("TPC-B with TLS between nodes", with_tls, without)


def rate(server: Server) -> float:
    # Otherwise it would depend on whether the clients' node happens to lead.
    transfer_leaders(Session(server), to_this_node=True)
    return pgbench.tpcb(server)
