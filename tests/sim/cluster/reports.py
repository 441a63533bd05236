"""A stack with a scheduled job that often fails, and with workers that no deploy changes."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState
from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.engine import Container
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.world import wait_until

STACK, JOB, WEB = "reports", "reports_cron", "reports_web"
# After a crash, these policies keep each worker down for the rest of the episode.
_WORKERS = {"reports_mail": {"Condition": "none"}, "reports_print": {"Delay": 3600 * 10**9}}
_RUN_S = 70  # longer than the schedule's interval, so the next run is due before the end
_TIMEOUT_S = 600


def _build_service(name: str, container: dict, restart_policy: dict) -> dict:
    return {
        "Name": name,
        "Labels": {NAMESPACE_LABEL: STACK},
        "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {"ContainerSpec": container, "RestartPolicy": restart_policy},
    }


def _build_stack(image: str, overlap: str) -> dict:
    container = {"Image": "cron:1", "Args": ["sleep", str(_RUN_S)]}
    job = _build_service(JOB, container, {"Condition": "on-failure"})
    job["Mode"] = {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}
    job["Labels"] |= {"skep.schedule": "* * * * *", "skep.schedule.overlap": overlap}
    workers = [_build_service(n, {"Image": "worker:1"}, policy) for n, policy in _WORKERS.items()]
    return {"Name": STACK, "Services": [job, _build_service(WEB, {"Image": image}, {}), *workers]}


class Reports:
    """Checks `SUCCESS_IS_TRUE` without faults, and then `RUNS_TAKE_TURNS` with them."""

    def __init__(self, cluster: Cluster, oracle: Oracle) -> None:
        self._cluster = cluster
        self._oracle = oracle
        self._random = cluster.world.random
        self._overlap = self._random.choice(("wait", "wait", "skip"))
        self._attempts: dict[int, list[Container]] = {}
        self._has_faults = True
        oracle.on_start[JOB] = self._on_start

    async def run_episode(self, faults: Sequence[str]) -> None:
        cluster, random = self._cluster, self._random
        await self._deploy("reports:1")
        for worker in random.sample([*_WORKERS], random.randint(0, 2)):
            ((machine, container),) = cluster.list_running(worker)
            machine.engine.end(container, 1)
        await self._deploy("reports:2")
        for _ in range(3):
            await asyncio.sleep(random.uniform(20, _RUN_S))
            favourites = [cluster.leader, *(machine for machine, _ in cluster.list_running(JOB))]
            machine = random.choice([*cluster.machines, *3 * [*filter(None, favourites)]])
            kind = random.choice(faults)
            cluster.world.trace.add("fault", kind, f"on {machine}")
            await FAULTS[kind](cluster, machine, random.choice((3, 15, 40)))
        self._has_faults, last = False, max(self._attempts, default=0)
        if not await wait_until(lambda: max(self._attempts, default=0) > last, _TIMEOUT_S):
            self._oracle.report(Rule.CONVERGES, f"no run follows {self._attempts}")

    async def _deploy(self, image: str) -> None:
        cluster = self._cluster
        body = {"Spec": _build_stack(image, self._overlap), "Defaults": "0.5.0"}
        await cluster.request("POST", f"/stacks/{STACK}/deploy", body)
        for _ in range(_TIMEOUT_S):
            await asyncio.sleep(1)
            status = await cluster.request("GET", f"/stacks/{STACK}", via=cluster.leader)
            if (state := DeployState(status["Revision"]["State"])).is_final:
                break
        named = {service["Name"] for service in status["Services"] if service.get("IsDown")}
        down = {name for name in (WEB, *_WORKERS) if not cluster.list_running(name)}
        if (state, named) != (DeployState.DEPLOYED, down):
            self._oracle.report(Rule.SUCCESS_IS_TRUE, f"it is {state} with {named}, not {down}")

    def _on_start(self, machine: Machine, container: Container) -> None:
        """Check that each earlier run has succeeded, since its retries have no limit."""
        if len(running := self._cluster.list_running(JOB)) > 1:
            self._oracle.report(Rule.RUNS_TAKE_TURNS, f"these containers run: {running}")
        if (record := machine.task_records.tasks.get(container.task_id)) is None:
            self._attempts.clear()  # a broken disk hides which run this attempt may complete
            return
        run = record.task.JobIteration
        self._attempts.setdefault(run, []).append(container)
        for other, attempts in self._attempts.items():
            has_succeeded = any(attempt.exit and not attempt.exit.code for attempt in attempts)
            if other > run or (other < run and not has_succeeded):
                self._oracle.report(Rule.RUNS_TAKE_TURNS, f"run {run} overlaps with run {other}")
        if self._has_faults and self._random.random() < 0.7:
            lifetime_s = self._random.uniform(1, _RUN_S)
            self._cluster.world.kernel.call_later(lifetime_s, machine.engine.end, container, 1)
