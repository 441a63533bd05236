"""Write large configs through three managers on slow, distant and lossy links.

    python -m bench.managers.links [--writes 100] [--congestion-control cubic]

The writes go to each manager in turn. A worker on the same kind of link must keep its session.
Afterwards the worker is promoted, and must catch up over its link.
"""

from __future__ import annotations

import argparse
import base64
import os
import statistics
import sys
import time

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.shaping import LinkShape
from tests.integration.cluster.swarm import create_swarm
from tests.support.waiting import wait_until

_MANAGERS = 3
_CONFIG_BYTES = 1_000_000
_CATCH_UP_LIMIT_S = 3600.0


def write_configs(managers: Cluster, count: int) -> tuple[list[float], int]:
    """Return the durations of the successful writes, and the number of failed ones."""
    durations_s = []
    for number in range(count):
        content = base64.b64encode(os.urandom(_CONFIG_BYTES * 3 // 4))
        start = time.perf_counter()
        result = managers[number % len(managers)].docker(
            "config", "create", f"large{number}", "-", stdin=content, check=False
        )
        if result.returncode:
            print(f"write {number}: {result.stderr.strip()}", file=sys.stderr)
        else:
            durations_s.append(time.perf_counter() - start)
    return durations_s, count - len(durations_s)


def promote(manager: Host, worker: Host) -> float:
    """Return the seconds until a promoted worker has caught up, and votes."""

    def count_voters() -> int:
        return sum(member["IsVoter"] for member in manager.get("/cluster/status")["Members"])

    start = time.perf_counter()
    manager.docker("node", "promote", worker.hostname)
    wait_until(lambda: count_voters() > _MANAGERS, "the new voter", _CATCH_UP_LIMIT_S)
    return time.perf_counter() - start


def count_events(hosts: Cluster, event: str) -> int:
    """Return how often the hosts have logged an event."""
    return sum(host.log.read_text().count(event) for host in hosts)


def main() -> int:
    """Print the results; return 1 after a failed write, an election or a lost session."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--writes", type=int, default=100)
    parser.add_argument("--mbit", type=float, default=5, help="the rate of each host's link")
    parser.add_argument("--round-trip-ms", type=float, default=150)
    parser.add_argument("--loss", type=float, default=0.01, help="in each direction")
    parser.add_argument("--congestion-control", help="TCP's algorithm; default: the machine's")
    args = parser.parse_args()
    shape = LinkShape(rate_bps=args.mbit * 1e6, delay_s=args.round_trip_ms / 2000, loss=args.loss)
    with hosts_on_a_lan(_MANAGERS + 1) as hosts:
        first, worker = hosts[0], hosts[-1]
        for host in hosts if args.congestion_control else ():
            route = host.run("ip", "route", "show", "dev", "eth0").split()[0]
            host.run(
                "ip", "route", "change", route, "dev", "eth0", "congctl", args.congestion_control
            )
        create_swarm(hosts, _MANAGERS, heartbeat="5s")
        term, sessions = first.get("/cluster/status")["Term"], count_events(hosts, "session.failed")
        with first.network.shaped(*range(len(hosts)), shape=shape):
            durations_s, failures = write_configs(hosts[:_MANAGERS], args.writes)
            lost_sessions = count_events(hosts, "session.failed") - sessions
            print(f"failed writes: {failures} of {args.writes}; lost sessions: {lost_sessions}")
            if durations_s:
                median_s = statistics.median(durations_s)
                print(f"a write: median {median_s:.1f} s, longest {max(durations_s):.1f} s")
            print(
                f"broken links between managers: {count_events(hosts, 'raft.peer_lost')}",
                flush=True,
            )
            print(f"a new manager votes after {promote(first, worker):.0f} s")
            elections = first.get("/cluster/status")["Term"] - term
            print(f"elections: {elections}")
    return int(bool(failures or elections or lost_sessions))


if __name__ == "__main__":
    sys.exit(main())
