"""`python -m bench.deploys.stacks`: time the plan and the deploy of 100 services on a real daemon.

The target is for the plan's request, which includes the trial of the scheduler. The whole command
also starts Python and reads the file; `docker stack deploy` is timed beside it. Needs root.
"""

from __future__ import annotations

import os
import statistics
import sys
import time
from collections.abc import Callable
from functools import partial

from bench.deploys.compose import build_compose_file
from bench.managers.store import Report
from skep.api.types.deploys.stacks import StackDeployRequest, StackPlan
from skep.client.compose.load import load_stack
from skep.client.connection.api_client import ApiClient
from skep.client.core.endpoint import parse_endpoint
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.swarm import create_swarm

_RUNS = 7
_LIMIT_MS = 300


def main() -> int:
    """Print the median times; return 1 if a plan misses its target."""
    report = Report()
    with hosts_on_a_lan(1) as hosts:
        create_swarm(hosts, managers=1)
        (host,) = hosts
        text = build_compose_file().replace("== worker", "== manager")
        busy, idle = host.root / "busy.yml", host.root / "idle.yml"
        busy.write_text(text)
        idle.write_text(text.replace("replicas: 2", "replicas: 0"))
        api = ApiClient(parse_endpoint(host.url))

        def measure_plan(title: str, path: os.PathLike[str], tag: str, changes: int) -> None:
            request = StackDeployRequest(Spec=load_stack([str(path)], "shop", {"TAG": tag}).spec)
            plan = partial(api.post, "/stacks/shop/plan", StackPlan, body=request)
            assert (len(plan().Changes), plan().Errors) == (changes, [])
            report.add(f"plan, {title}", _median_ms(plan), "ms", _LIMIT_MS, least=False)

        flags = ("--resolve-image", "never", "-c", str(idle), "shop")
        measure_plan("new stack", busy, "1", changes=101)
        deploy = partial(host.skep, "stack", "deploy", "--detach", "--defaults=0.3.0", *flags)
        report.add_info("skep stack deploy --detach, new stack", _time_ms(deploy), "ms")
        measure_plan("unchanged", idle, "1", changes=0)
        measure_plan("all changed, 200 new tasks", busy, "2", changes=100)
        command = partial(host.skep, "stack", "plan", *flags)
        report.add_info("skep stack plan, the whole command", _median_ms(command), "ms")
        docker = partial(host.docker, "stack", "deploy", "--detach", *flags)
        report.add_info("docker stack deploy --detach, unchanged", _median_ms(docker), "ms")
    return 1 if report.missed else 0


def _time_ms(action: Callable[[], object]) -> float:
    start_s = time.perf_counter()
    action()
    return (time.perf_counter() - start_s) * 1e3


def _median_ms(action: Callable[[], object]) -> float:
    return statistics.median(_time_ms(action) for _ in range(_RUNS))


if __name__ == "__main__":
    sys.exit(main())
