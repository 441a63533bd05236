"""`make bench-failover`: measure the PostgreSQL group of examples/failover on three managers.

The cases are its commit rate beside plain Patroni's, and the time until a write succeeds after a
switchover and after a power cut. Needs root. docs/contributing/measuring.md explains the method.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
from collections.abc import Callable
from contextlib import suppress

from bench.failover.client import DatabaseClient
from bench.failover.plain_patroni import read_settings, run_plain_patroni
from bench.harness.swarms import exit_on_signals
from bench.managers.store import Report
from tests.integration.cluster.gateway import container_netns
from tests.integration.failover.group import SERVICE, TIMEOUT_S, PostgresGroup, prepare_group
from tests.integration.node.dns_client import resolve_addresses
from tests.support.waiting import wait_until

_CASES = ("commits", "switchover", "power-cut")
_CONNECTIONS = (1, 8)
_MIN_RATE_PERCENT = 90
_MAX_SWITCHOVER_S = 5
_MAX_FAILOVER_S = 30


def connect(group: PostgresGroup, slot: int) -> DatabaseClient:
    """Return a client in a member's network namespace, once the service's name leads somewhere."""
    netns = container_netns(group.homes[slot], group.find_container(slot))
    client = DatabaseClient(netns, resolve_addresses(str(netns), SERVICE)[0])

    def reaches_primary() -> bool:
        with suppress(RuntimeError):
            return client.query("SELECT pg_is_in_recovery()") == "f"
        return False

    wait_until(reaches_primary, "the route to the primary", TIMEOUT_S)
    return client


def compare_commits(report: Report, skep: DatabaseClient, rounds: int, duration_s: int) -> None:
    """Measure both groups in alternating rounds, after one round that does not count."""
    with run_plain_patroni(read_settings(skep)) as plain:
        plain.create_table()
        sides = [("skep", skep), ("plain Patroni", plain)]
        for _, client in sides:
            client.measure_commits_per_s(max(_CONNECTIONS), duration_s)
        for connections in _CONNECTIONS:
            rates: dict[str, list[float]] = {"skep": [], "plain Patroni": []}
            for _ in range(rounds):
                for name, client in sides:
                    rates[name].append(client.measure_commits_per_s(connections, duration_s))
                sides.reverse()
            medians = {name: statistics.median(values) for name, values in rates.items()}
            for name, values in rates.items():
                unit = f"commits/s ({min(values):.0f}-{max(values):.0f})"
                report.add_info(f"{name}, connections: {connections}", medians[name], unit)
            percent = 100 * medians["skep"] / medians["plain Patroni"]
            report.add("skep beside plain Patroni", percent, "%", _MIN_RATE_PERCENT, least=True)


def time_switchover(group: PostgresGroup) -> float:
    """Time the command that the managers run in updates and drains, from the third member."""
    primary, candidate, other = group.wait_until_whole()
    return connect(group, other).time_new_primary(
        lambda: group.exec(primary, "skep-member", "switchover", str(candidate))
    )


def time_power_cut(group: PostgresGroup) -> float:
    """Time the loss of the primary's machine, and then boot that again."""
    primary, _, other = group.wait_until_whole()
    machine = group.homes[primary]

    def cut_power() -> None:
        machine.network.unplug(machine.number)  # first, so that no peer gets a reset
        machine.power_off()

    elapsed_s = connect(group, other).time_new_primary(cut_power)
    machine.network.replace_host(machine.number)
    machine.network.plug(machine.number)
    machine.start()
    return elapsed_s


def main() -> int:
    """Print the results; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.failover", description=__doc__)
    parser.add_argument("--cases", nargs="+", choices=_CASES, default=_CASES)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5, help="of each round of commits")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    exit_on_signals()
    report = Report()
    pauses: dict[str, tuple[Callable[[PostgresGroup], float], float]] = {
        "switchover": (time_switchover, _MAX_SWITCHOVER_S),
        "power-cut": (time_power_cut, _MAX_FAILOVER_S),
    }
    with prepare_group() as group:
        group.run("docker swarm update --dispatcher-heartbeat 5s")  # the default
        group.deploy()
        client = connect(group, group.wait_until_whole()[-1])
        client.create_table()
        if "commits" in options.cases:
            compare_commits(report, client, options.rounds, options.seconds)
        for name in filter(pauses.__contains__, options.cases):
            measure, target_s = pauses[name]
            times_s = [measure(group) for _ in range(options.rounds)]
            report.add_info(f"{name}, until a write: median", statistics.median(times_s), "s")
            report.add(f"{name}, until a write: longest", max(times_s), "s", target_s, least=False)
    print(f"load average at the end: {os.getloadavg()[0]:.1f}")
    return int(bool(report.missed))


if __name__ == "__main__":
    sys.exit(main())
