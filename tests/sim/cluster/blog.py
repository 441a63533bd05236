"""A site that needs its secret, under deploys, canaries, rotations and rollbacks that overlap."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count
from typing import Any

from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState
from skep.process.tasks import wait_first
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.engine import FATAL, WRONG
from tests.sim.cluster.faults import kill_manager
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.probes import list_listeners
from tests.sim.cluster.world import wait_until

STACK, WEB, SECRET, PORT = "blog", "blog_web", "blog_key", 8090
_ROUNDS = 4
_TIMEOUT_S = 900
_SETTLE_S = 45  # longer than a comparison with the old tasks
_MISTAKES = (["STATUS=500"], ["BIND=", "EXITS_AFTER=1"])
_STRATEGIES = (
    {},
    {"skep.rollout.strategy": "canary", "skep.rollout.steps": "25:20s,50:20s,100"},
    {"skep.rollout.strategy": "canary", "skep.rollout.steps": "50:pause,100"},
    {"skep.rollout.strategy": "blue-green"},
)


class Blog:
    """The operator's commands. Each waits as `skep` does, and returns whether it ends with 0."""

    def __init__(self, cluster: Cluster, oracle: Oracle) -> None:
        self._cluster = cluster
        self._oracle = oracle
        self._random = random = cluster.world.random
        self._replicas = random.randint(1, 3)
        self._labels = {NAMESPACE_LABEL: STACK}
        if strategy := random.choice(_STRATEGIES):
            self._labels |= strategy | {"skep.rollout.bake": "40s"}
        self._order = random.choice(("start-first", "start-first", "stop-first"))
        self._parallelism = random.randint(1, 2)
        self._is_global = random.random() < 0.15
        if self._is_global:
            self._replicas = len(cluster.machines)
        self._may_lose_requests = self._order == "stop-first"
        if random.random() < 0.2:
            self._labels["skep.secrets.change-mode"] = "signal"
            self._may_lose_requests = True  # a task keeps its traffic while it tries a value
        self._start_s = random.choice((0, 3, 12))
        self._numbers = count(1)
        self._running_count = 0
        self._has_undone = False

    async def run_episode(self) -> None:
        settings = (
            f"{self._replicas} replicas, {self._order}, global: {self._is_global}, {self._labels}"
        )
        self._cluster.world.trace.add("schedule", "the blog has", settings)
        await self._request("POST", "/secrets/create", {"Name": SECRET, "Data": b"first"})
        await self._deploy(is_sound=True)
        await asyncio.sleep(_SETTLE_S)
        await wait_first(self._run_rounds(), self._promote_at_gates(), self._watch_requests())

    async def _run_rounds(self) -> None:
        random = self._random
        commands = (
            self._deploy,
            self._rotate,
            self._roll_back_secret,
            self._roll_back,
            self._abort,
        )
        for _ in range(_ROUNDS):
            before, results, self._has_undone = self._list_releases(), [], False
            async with asyncio.TaskGroup() as group:
                for command in random.choices(commands, (4, 6, 2, 1, 1), k=random.randint(1, 4)):
                    results.append(group.create_task(self._run(command)))
                    await asyncio.sleep(random.expovariate(1 / random.choice((1, 10, 40))))
                    if random.random() < 0.1 and (leader := self._cluster.leader):
                        await kill_manager(self._cluster, leader, 0)
            await self._wait_at_rest()
            has_only_failed = len(results) == 1 and not results[0].result()
            if has_only_failed and self._list_releases() != before:
                details = f"{before} has become {self._list_releases()}"
                self._oracle.report(Rule.OLD_RELEASE_STAYS, details)

    async def _run(self, command: Callable[[], Awaitable[bool]]) -> bool:
        self._running_count += 1
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                has_succeeded = await command()
        except ApiError as error:
            self._cluster.world.trace.add("user", "is refused", str(error))
            return not 400 <= error.status < 500  # without an answer, it may still take effect
        except TimeoutError:
            self._oracle.report(Rule.CONVERGES, f"{command.__name__} does not end")
            return False
        finally:
            self._running_count -= 1
        self._cluster.world.trace.add("user", command.__name__, f"succeeds: {has_succeeded}")
        if has_succeeded and not self._running_count and not self._is_served():
            details = f"{command.__name__} leaves {self._list_releases()}"
            self._oracle.report(Rule.SUCCESS_KEEPS_SITE, details)
        return has_succeeded

    async def _deploy(self, *, is_sound: bool = False) -> bool:
        random, version = self._random, next(self._numbers)
        mistake = [] if is_sound or random.random() < 0.7 else random.choice(_MISTAKES)
        body = {
            "Spec": self._build_stack([f"VERSION={version}", *mistake]),
            "Defaults": "0.6.0",
            "Deadline": 120 * 10**9,
            "Replace": random.random() < 0.5,
            "SkipCanary": random.random() < 0.2,
        }
        self._cluster.world.trace.add("user", f"deploys {version}", f"{mistake}")
        response = await self._cluster.request("POST", f"/stacks/{STACK}/deploy", body)
        return await self._wait_deployed(response["Revision"])

    async def _roll_back(self) -> bool:
        self._has_undone = True
        response = await self._cluster.request("POST", f"/stacks/{STACK}/rollback", {})
        return await self._wait_deployed(response["Revision"])

    async def _abort(self) -> bool:
        self._has_undone = True
        await self._cluster.request("POST", f"/services/{WEB}/rollout/abort")
        await self._wait_at_rest()  # the command itself waits for nothing
        return True

    async def _rotate(self) -> bool:
        value = self._random.choice((b"good", b"good", WRONG, FATAL)) + b"%d" % next(self._numbers)
        body = {"Data": value, "SkipCanary": self._random.random() < 0.3}
        self._cluster.world.trace.add("user", "rotates", f"{body}")
        response = await self._cluster.request("POST", f"/secrets/{SECRET}/rotate", body)
        has_succeeded = await self._wait_rotated(response["ID"])
        values = {value for _, value in self._list_releases()}
        if has_succeeded and self._running_count == 1 and values != {value}:
            self._oracle.report(
                Rule.SUCCESS_KEEPS_SITE, f"{value} is done, but tasks have {values}"
            )
        return has_succeeded

    async def _roll_back_secret(self) -> bool:
        self._has_undone = True
        response = await self._cluster.request("POST", f"/secrets/{SECRET}/rollback", {})
        return await self._wait_rotated(response["ID"])

    async def _wait_deployed(self, number: int) -> bool:
        while True:
            await asyncio.sleep(1)
            revision = (await self._request("GET", f"/stacks/{STACK}"))["Revision"]
            if revision["Number"] != number or DeployState(revision["State"]).is_final:
                break
        reason = revision.get("Reason", "")
        self._cluster.world.trace.add("user", f"sees {revision['State']}", reason)
        if "changed back" in reason and not self._has_undone:
            self._oracle.report(Rule.REASON_IS_TRUE, reason)
        return (revision["Number"], revision["State"]) == (number, DeployState.DEPLOYED)

    async def _wait_rotated(self, version_id: str) -> bool:
        while True:
            status = await self._request("GET", f"/secrets/{version_id}/rotation")
            (web,) = status["Services"]
            if not status["IsCurrent"] or web["State"] in ("done", "halted", "rolled back"):
                self._cluster.world.trace.add("user", f"sees {web['State']}", web["Message"])
                return status["IsCurrent"] and web["State"] == "done"
            await asyncio.sleep(1)

    async def _promote_at_gates(self) -> None:
        while True:
            await asyncio.sleep(self._random.uniform(10, 90))
            with suppress(ApiError):
                path = f"/services/{WEB}/rollout"
                if (await self._cluster.request("GET", path))["State"] == "paused":
                    await self._cluster.request("POST", f"{path}/promote")

    async def _watch_requests(self) -> None:
        """Require that no request fails, unless the site's tasks stop first or reload."""
        while True:
            await asyncio.sleep(0.5)
            if not self._may_lose_requests and not self._is_served():
                self._oracle.report(
                    Rule.OLD_RELEASE_STAYS, f"requests fail: {self._list_releases()}"
                )

    async def _wait_at_rest(self) -> None:
        """Wait until all replicas have served one release for a while."""
        for _ in range(_TIMEOUT_S // _SETTLE_S):
            tasks = self._cluster.list_running(WEB)
            has_changed = await wait_until(
                lambda tasks=tasks: self._cluster.list_running(WEB) != tasks, _SETTLE_S
            )
            if has_changed:
                await asyncio.sleep(_SETTLE_S)
            elif len(tasks) == self._replicas and len(self._list_releases()) == 1:
                break
        else:
            self._oracle.report(Rule.CONVERGES, f"these containers run: {tasks}")
        if not self._is_served():
            self._oracle.report(Rule.OLD_RELEASE_STAYS, f"the site has {self._list_releases()}")

    async def _request(self, method: str, target: str, body: object = None) -> Any:
        """Send a request, and repeat it while no manager leads."""
        for _ in range(60):
            with suppress(ApiError):
                return await self._cluster.request(method, target, body)
            await asyncio.sleep(1)
        return await self._cluster.request(method, target, body)

    def _build_stack(self, variables: list[str]) -> dict:
        container = {
            "Image": "blog:1",
            "Env": ["NEEDS_SECRET=1", f"OPENS_AFTER={self._start_s}", *variables],
            "Secrets": [{"SecretName": SECRET, "File": {"Name": "key", "UID": "0", "GID": "0"}}],
        }
        policy = {"Parallelism": self._parallelism, "Order": self._order}
        web = {
            "Name": WEB,
            "Labels": self._labels,
            "Mode": {"Global": {}}
            if self._is_global
            else {"Replicated": {"Replicas": self._replicas}},
            "TaskTemplate": {"ContainerSpec": container},
            "EndpointSpec": {"Ports": [{"TargetPort": 8000, "PublishedPort": PORT}]},
            "UpdateConfig": policy,
            "RollbackConfig": policy,
        }
        return {"Name": STACK, "Services": [web], "ExternalSecrets": [SECRET]}

    def _list_releases(self) -> set[tuple[str, bytes]]:
        """Return the versions and secrets of the running tasks."""
        running = self._cluster.list_running(WEB)
        return {(c.variables["VERSION"], machine.engine.read_secret(c)) for machine, c in running}

    def _is_served(self) -> bool:
        """Return whether every request to the published port would get a good answer."""
        answering = {
            container.task_id
            for machine, container in self._cluster.list_running(WEB)
            if list_listeners(container) and machine.engine.get_status(container) == "200"
        }
        planes = (machine.plane for machine in self._cluster.machines)
        return all(set() < plane.list_targets(PORT) <= answering for plane in planes)
