"""A canary that waits at its gate during a fault, and may crash there."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from skep.api.types.tasks import NODE_RESTARTED
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.faults import FAULTS, SHORT_FAULTS
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.services import update
from tests.sim.cluster.world import wait_until

NAME, PORT, OLD, NEW = "catalog", 8095, "catalog:1", "catalog:2"
_REPLICAS = 2
_ROLLOUT = f"/services/{NAME}/rollout"
_TIMEOUT_S = 180
_REPORT_S = 10
_SPEC = {
    "Name": NAME,
    "Labels": {
        "skep.rollout.strategy": "canary",
        "skep.rollout.steps": "50:pause,100",
        "skep.rollout.bake": "5s",
    },
    "Mode": {"Replicated": {"Replicas": _REPLICAS}},
    "TaskTemplate": {"ContainerSpec": {"Image": OLD}},
    "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": PORT}]},
}


class Catalog:
    """The operator of a service that is released by a canary."""

    def __init__(self, cluster: Cluster, oracle: Oracle) -> None:
        self._cluster = cluster
        self._oracle = oracle
        self._random = cluster.world.random

    async def run_episode(self, faults: Sequence[str], *, crashes: bool) -> None:
        cluster, kind = self._cluster, self._random.choice(faults)
        await cluster.request("POST", "/services/create", _SPEC)
        await self._wait_served(OLD, Rule.CONVERGES)
        await update(cluster, NAME, NEW)
        if await self._wait_state("paused") != "paused":
            self._oracle.report(Rule.CONVERGES, "the canary does not reach its gate")
        async with asyncio.TaskGroup() as group:
            group.create_task(self._strike(kind))
            await asyncio.sleep(self._random.uniform(0, 3))
            if crashes:
                self._crash_canary()
        state = await self._wait_state("paused", "aborted")
        if crashes:
            await self._check_abort(kind)
        elif state == "paused":
            await self._check_promotion(kind)
        elif kind in SHORT_FAULTS:
            self._oracle.report(Rule.CANARY_WAITS, f"it is {state} after the fault {kind}")
        await cluster.repeat("DELETE", f"/services/{NAME}")

    async def _check_abort(self, kind: str) -> None:
        # A longer fault of its node may hide or excuse the crash, so the canary keeps crashing.
        is_certain = kind in SHORT_FAULTS and not await self._has_crashed_without_daemon()
        for _ in range(0 if is_certain else _TIMEOUT_S // 10):
            if await self._wait_state("paused", "aborted") == "aborted":
                break
            await asyncio.sleep(10)
            self._crash_canary()
        await self._wait_served(OLD, Rule.FAILED_CANARY_ENDS)
        with suppress(ApiError):
            await self._cluster.request("POST", f"{_ROLLOUT}/promote")
        if await wait_until(lambda: NEW in self._list_images(), 5):
            self._oracle.report(Rule.FAILED_CANARY_ENDS, "it runs again after a promotion")

    async def _has_crashed_without_daemon(self) -> bool:
        """Return whether a node has reported the crash as one that its own restart may explain."""
        await asyncio.sleep(_REPORT_S)
        tasks = await self._cluster.repeat("GET", f'/tasks?filters={{"service":["{NAME}"]}}')
        return any(NODE_RESTARTED in task["Status"].get("Err", "") for task in tasks)

    async def _check_promotion(self, kind: str) -> None:
        if not await wait_until(lambda: self._is_served_by(OLD, NEW), _TIMEOUT_S):
            if kind not in SHORT_FAULTS and await self._wait_state("aborted") == "aborted":
                return  # the managers have learned late that the fault ended the canary
            self._oracle.report(Rule.CANARY_WAITS, f"{self._list_images()} run at the gate")
        await self._cluster.repeat("POST", f"{_ROLLOUT}/promote")
        if await self._wait_state("completed", "aborted") == "completed" or kind in SHORT_FAULTS:
            await self._wait_served(NEW, Rule.CANARY_WAITS)

    async def _strike(self, kind: str) -> None:
        """Strike the leader, or a node of the service."""
        cluster = self._cluster
        machine = self._random.choice([cluster.leader, *(m for m, _ in cluster.list_running(NAME))])
        duration_s = 3 if kind in SHORT_FAULTS else self._random.choice((3, 15, 40))
        cluster.world.trace.add("fault", kind, f"on {machine} for {duration_s} s")
        await FAULTS[kind](cluster, machine, duration_s)

    def _crash_canary(self) -> None:
        for machine, container in self._cluster.list_running(NAME):
            if container.image == NEW:
                machine.engine.end(container, 1)

    async def _wait_state(self, *states: str) -> str:
        """Return the rollout's state once it is one of these, or at the time-out."""
        for _ in range(_TIMEOUT_S):
            if (state := (await self._cluster.repeat("GET", _ROLLOUT))["State"]) in states:
                break
            await asyncio.sleep(1)
        return state

    async def _wait_served(self, image: str, rule: Rule) -> None:
        def is_served() -> bool:
            return self._list_images() == [image] * _REPLICAS and self._is_served_by(image)

        if not await wait_until(is_served, _TIMEOUT_S):
            self._oracle.report(rule, f"{self._list_images()} run, but only {image} should serve")

    def _is_served_by(self, *images: str) -> bool:
        """Return whether each machine forwards to running tasks of exactly these images."""
        running = {c.task_id: c.image for _, c in self._cluster.list_running(NAME)}
        planes = (machine.plane for machine in self._cluster.machines)
        return all({*map(running.get, p.list_targets(PORT))} == {*images} for p in planes)

    def _list_images(self) -> list[str]:
        return [container.image for _, container in self._cluster.list_running(NAME)]
