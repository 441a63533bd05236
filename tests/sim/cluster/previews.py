"""Previews that come and expire beside permanent stacks.

The checks compare the machines with the true time and the user's commands, and never read the
store. Each deploy gives its containers the number of the preview's life, which they write.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress

from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.engine import Container
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.world import Violation, wait_until
from tests.stateful.data.steps import Files

PREVIEW, NEIGHBOUR, LENDER = "blog-pr-12", "blog-pr-120", "blog-pr-7"
EXTERNAL, LENT = f"{PREVIEW}_external", f"{LENDER}_data"
_TIMEOUT_S = 900
_JUMPS_S = (-240, 240, 3 * 86_400)


def build_mount(source: str, stack: str = "", **labels: str) -> dict:
    """Return the mount of a stack's volume, or of an external one."""
    options = {"Labels": {NAMESPACE_LABEL: stack, **labels}} if stack else {}
    target = f"/{source.partition('_')[2][:4]}"
    return {"Type": "volume", "Source": source, "Target": target, "VolumeOptions": options}


def build_service(name: str, mounts: list[dict], mode: dict | None = None, **container) -> dict:
    template = {"ContainerSpec": {"Image": "blog:1", "Mounts": mounts, **container}}
    return {"Name": name, "Mode": mode or {"Replicated": {"Replicas": 1}}, "TaskTemplate": template}


def build_request(stack: str, ttl_s: float, **container) -> dict:
    """Return a deploy with named, anonymous, external, per-slot and per-node volumes."""
    mounts = [
        build_mount(f"{stack}_data", stack),
        build_mount(f"{stack}_external"),
        {"Type": "volume", "Target": "/anonymous"},
    ]
    file = {"Name": "key", "UID": "0", "GID": "0", "Mode": 0o444}
    secrets = [{"SecretName": f"{stack}_key", "File": file}]
    app = build_service(f"{stack}_app", mounts, Secrets=secrets, **container)
    app["TaskTemplate"]["Networks"] = [{"Target": f"{stack}_default"}]
    slots = [build_mount(stack + "_slot{{.Task.Slot}}", stack)]
    cache = [build_mount(f"{stack}_cache", stack, **{"skep.volume": "cache"})]
    spec = {
        "Name": stack,
        "Services": [
            app,
            build_service(f"{stack}_slots", slots, {"Replicated": {"Replicas": 2}}, **container),
            build_service(f"{stack}_agent", cache, {"Global": {}}, **container),
        ],
        "Networks": [{"Name": f"{stack}_default", "Driver": "overlay"}],
        "Secrets": [{"Name": f"{stack}_key", "Data": "a2V5"}],
    }
    environment = {"Name": stack.removeprefix("blog-"), "TTL": int(ttl_s * 1e9)}
    return {"Spec": spec, "Environment": environment}


class Previews:
    """The previews' user, and the rules for their volumes."""

    def __init__(self, cluster: Cluster, oracle: Oracle) -> None:
        self._cluster = cluster
        self._oracle = oracle
        self._lives: Counter[str] = Counter()
        self._promised_s: dict[str, float] = {}
        self._volumes: dict[tuple[Machine, str], Files] = {}
        self._lasting = {EXTERNAL}
        self._watch()

    async def send(self, request: dict) -> dict:
        target = f"/stacks/{request['Spec']['Name']}/deploy"
        return await self._cluster.request("POST", target, request)

    async def deploy(self, stack: str, ttl_s: float, **container) -> dict:
        """Send a deploy. Once acknowledged, it promises the time to live from its start on."""
        sent_s = self._cluster.world.scheduler.now_s
        request = build_request(stack, ttl_s, Env=[f"LIFE={self._lives[stack]}"], **container)
        for service in request["Spec"]["Services"]:
            self._oracle.on_start[service["Name"]] = self._on_start
        response = await self.send(request)
        self._promised_s[stack] = sent_s + (ttl_s or float("inf"))
        return response

    async def install(self, stack: str, ttl_s: float) -> None:
        await self.deploy(stack, ttl_s)
        assert await self.wait_deployed(stack) == "deployed"

    async def wait_deployed(self, stack: str) -> str:
        """Return the final state of a stack's deploy."""
        while True:
            await asyncio.sleep(1)
            state = (await self._cluster.request("GET", f"/stacks/{stack}"))["Revision"]["State"]
            if state not in ("deploying", "rolling_back"):
                return state

    async def remove(self, stack: str) -> None:
        self._promised_s.pop(stack, None)
        await self._cluster.request("DELETE", f"/stacks/{stack}/preview")

    async def wait_forgotten(self, stack: str) -> None:
        """Wait until the name is free. The next deploy begins another life."""
        for _ in range(_TIMEOUT_S // 2):
            with suppress(ApiError):
                if (await self._cluster.request("GET", f"/stacks/{stack}/settings"))["IsNew"]:
                    self._lives[stack] += 1
                    return
            await asyncio.sleep(2)
        removal = await self._cluster.request("GET", f"/stacks/{stack}/removal")
        raise Violation(Rule.CONVERGES, f"{stack} is not removed: {removal}")

    def list_volumes(self, stack: str) -> set[str]:
        volumes = (name for machine in self._cluster.machines for name in machine.engine.volumes)
        return {name for name in volumes if name.startswith(f"{stack}_")}

    async def run_episode(self, faults: Sequence[str]) -> None:
        """Let one name live twice under faults, beside a neighbour and a borrowed volume."""
        random = self._cluster.world.random
        await self.install(NEIGHBOUR, random.choice((0, 86_400)))
        await self.install(LENDER, 90)
        idle = {"Replicated": {"Replicas": 0}}
        borrower = build_service("borrower", [build_mount(LENT) | {"ReadOnly": True}], idle)
        await self._cluster.request("POST", "/services/create", borrower)
        self._lasting.add(LENT)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._live_twice())
            for _ in range(random.randint(3, 6)):
                await asyncio.sleep(random.uniform(0, 40))
                group.create_task(self._strike(random.choice(faults)))
        await self.wait_forgotten(LENDER)
        await self._wait_deleted(lambda: self.list_volumes(PREVIEW) - {EXTERNAL})
        await self._wait_deleted(lambda: self.list_volumes(LENDER) - {LENT, f"{LENDER}_external"})

    async def _live_twice(self) -> None:
        random, scheduler = self._cluster.world.random, self._cluster.world.scheduler
        for _ in range(2):
            ttl_s = random.choice((20, 60))
            await self._try_deploy(ttl_s)
            await asyncio.sleep(random.uniform(0, 30))
            if random.random() < 0.3:
                with suppress(ApiError):
                    await self.remove(PREVIEW)
            elif (promised_s := self._promised_s.get(PREVIEW, 0)) > scheduler.now_s:
                await self._try_deploy(ttl_s)
                if promised_s <= scheduler.now_s:  # so late that it may have begun a new preview
                    self._promised_s.pop(PREVIEW)
            await self.wait_forgotten(PREVIEW)

    async def _try_deploy(self, ttl_s: float) -> None:
        try:
            await self.deploy(PREVIEW, ttl_s)
        except ApiError as error:
            self._cluster.world.trace.add("user", "is refused", str(error))

    async def _strike(self, kind: str) -> None:
        cluster, random = self._cluster, self._cluster.world.random
        duration_s = random.choice((3, 25, 60))
        if random.random() < 0.3:
            machines = random.choice((cluster.machines, cluster.list_managers()))
            jump_s = random.choice(_JUMPS_S)
            cluster.world.trace.add("fault", "sets the clocks", f"of {machines} by {jump_s} s")
            for offset_s in (jump_s, 0):
                for machine in machines:
                    machine.clock_offset_s = offset_s
                await asyncio.sleep(duration_s)
            return
        favourites = [cluster.leader, *(m for m, _ in cluster.list_running(f"{PREVIEW}_app"))]
        machine = random.choice([*cluster.machines, *2 * [*filter(None, favourites)]])
        cluster.world.trace.add("fault", kind, f"on {machine} for {duration_s} s")
        await FAULTS[kind](cluster, machine, duration_s)

    async def _wait_deleted(self, list_left: Callable[[], set[str]]) -> None:
        if not await wait_until(lambda: not list_left(), _TIMEOUT_S):
            raise Violation(Rule.CONVERGES, f"a removed preview has left {list_left()}")

    def _on_start(self, machine: Machine, container: Container) -> None:
        life = int(container.variables.get("LIFE", 0))
        for name in container.volumes:
            files = self._volumes[machine, name] = machine.engine.volumes[name]
            if {*files.writes} - {life} and name not in self._lasting:
                self._oracle.report(Rule.PREVIEW_IS_NEW, f"{container} has the old {name}")
            files.writes.append(life)

    def _watch(self) -> None:
        for (machine, name), files in [*self._volumes.items()]:
            if not any(files is other for other in machine.engine.volumes.values()):
                del self._volumes[machine, name]
                early_s = self._promised_s.get(files.owner, 0) - self._cluster.world.scheduler.now_s
                if name in self._lasting:
                    self._oracle.report(Rule.SHARED_DATA_STAYS, f"{machine} has deleted {name}")
                elif early_s > 0 and self._lives[files.owner] in files.writes:
                    details = f"{machine} has deleted {name} {early_s:.0f} s early"
                    self._oracle.report(Rule.PREVIEW_LASTS, details)
        self._cluster.world.kernel.call_later(0.5, self._watch)
