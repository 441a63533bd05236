"""An application with two volumes of uploads, which have a standby copy and a takeover.

Each running server appends a new number to both volumes every second. The checks compare the
machines' volumes with these acknowledged uploads, and never read the store.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.engine import Container
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.world import Violation, wait_until

GALLERY, PHOTOS, PREVIEWS = "gallery_web", "gallery_photos", "gallery_previews"
SHARED = {"skep.volume": "shared"}
STANDBY = SHARED | {"skep.standby": "5s"}
TAKEOVER = STANDBY | {"skep.standby.takeover": "true"}
_TIMEOUT_S = 600


class Gallery:
    """The application and its operator. `home` is the machine on which it has last started."""

    def __init__(self, cluster: Cluster, oracle: Oracle) -> None:
        self.home = cluster.machines[0]
        self._cluster = cluster
        self._oracle = oracle
        self._upload_count = 0
        self._copied: list[int] = []
        self._undone: set[int] = set()  # the uploads that an old disk has lost
        cluster.world.on_lost_writes |= dict.fromkeys((PHOTOS, PREVIEWS), self._on_lost_writes)
        oracle.on_start[GALLERY] = self._on_start
        self._upload()

    @property
    def photos(self) -> list[int]:
        return [*self.home.engine.volumes[PHOTOS].writes]

    async def deploy(self, volume_labels: dict, labels: dict | None = None) -> None:
        options = {"Labels": volume_labels}
        mounts = [
            {"Type": "volume", "Source": name, "Target": f"/{name}", "VolumeOptions": options}
            for name in (PHOTOS, PREVIEWS)
        ]
        service = {
            "Name": GALLERY,
            "Mode": {"Replicated": {"Replicas": 1}},
            "Labels": {NAMESPACE_LABEL: "gallery", **(labels or {})},
            "TaskTemplate": {"ContainerSpec": {"Image": "gallery:1", "Mounts": mounts}},
        }
        body = {"Spec": {"Name": "gallery", "Services": [service]}}
        await self._cluster.request("POST", "/stacks/gallery/deploy", body)
        await self.wait_running()
        await asyncio.sleep(15)

    async def run_episode(self, faults: Sequence[str]) -> None:
        """Lose the home twice, while another fault strikes its copy, the leader or any machine."""
        cluster, random = self._cluster, self._cluster.world.random
        await self.deploy(TAKEOVER)
        for _ in range(2):
            victims = [await self.wait_copied(), cluster.leader, random.choice(cluster.machines)]
            await asyncio.sleep(random.uniform(0, 5))
            async with asyncio.TaskGroup() as group:
                loss = random.choice(("power cut", "isolate"))
                group.create_task(self._strike(loss, self.home, random.choice((14, 17, 60))))
                await asyncio.sleep(random.uniform(0, 20))
                victim = random.choice([*filter(None, victims)])
                await self._strike(random.choice(faults), victim, random.choice((0.5, 3, 25)))
            await self.wait_running()
        await self.wait_copied()
        await self.check_uploads()

    async def wait_running(self) -> None:
        def is_running() -> bool:
            return [machine for machine, _ in self._cluster.list_running(GALLERY)] == [self.home]

        if not await wait_until(is_running, _TIMEOUT_S):
            raise Violation(Rule.CONVERGES, f"{GALLERY} does not run on one machine")

    async def wait_copied(self) -> Machine:
        """Wait until only one machine with power has a copy, with all uploads so far; return it."""
        wanted = self.photos
        for _ in range(_TIMEOUT_S):
            await asyncio.sleep(1)
            if not {*wanted} <= {*self.photos}:  # a takeover has left some behind meanwhile
                wanted = self.photos
            holders = [machine for machine in self.list_holders() if machine.has_power]
            for name, files in holders[0].engine.volumes.items() if len(holders) == 1 else ():
                # A pass reads the previews after the photos, so they can have later uploads.
                has_photos = files.staging_for and name.endswith(("-0a", "-0b"))
                if has_photos and files.receipt and {*wanted} <= {*files.writes}:
                    self._copied = wanted
                    return holders[0]
        raise Violation(Rule.CONVERGES, f"{PHOTOS} has copies on {self.list_holders()}")

    def list_holders(self) -> list[Machine]:
        """Return the machines that have a standby copy, or a part of one."""
        return [
            machine
            for machine in self._cluster.machines
            if any(name.startswith("skep-standby-") for name in machine.engine.volumes)
        ]

    async def read_problems(self) -> dict[str, str]:
        """Return the messages of the photos' findings, by reason."""
        problems = (await self._cluster.read_overview()).Problems
        return {problem.Reason: problem.Message for problem in problems if problem.Name == PHOTOS}

    async def check_uploads(self) -> None:
        """Check that each upload is in the volume, or in a kept copy that `skep status` names."""
        for _ in range(_TIMEOUT_S // 5):
            await asyncio.sleep(5)
            reports = ""
            with suppress(ApiError):
                problems = (await self._cluster.read_overview()).Problems
                reports = " ".join(p.Message for p in problems if not p.IsUnknown)
            missing = {*range(1, self._upload_count + 1)} - {*self.photos} - self._undone
            for machine in self._cluster.machines:
                for name, files in machine.engine.volumes.items():
                    if files.copy_of == PHOTOS and name in reports:
                        missing -= {*files.writes}
            if not missing:
                return
        self._oracle.report(Rule.UPLOADS_STAY, f"nothing reports the uploads {sorted(missing)}")

    async def _strike(self, kind: str, machine: Machine, duration_s: float) -> None:
        self._cluster.world.trace.add("fault", kind, f"on {machine} for {duration_s} s")
        await FAULTS[kind](self._cluster, machine, duration_s)

    def _upload(self) -> None:
        for machine, _ in self._cluster.list_running(GALLERY):
            self._upload_count += 1
            for name in (PHOTOS, PREVIEWS):
                machine.engine.volumes[name].writes.append(self._upload_count)
        self._cluster.world.kernel.call_later(1, self._upload)

    def forget_copies(self) -> None:
        """Permit a start on older data, which the operator is about to restore."""
        self._copied = []

    def _on_lost_writes(self, former: list[int], remaining: list[int]) -> None:
        self._undone |= {*former} - {*remaining}

    def _on_start(self, machine: Machine, container: Container) -> None:
        self.home = machine
        for name in (PHOTOS, PREVIEWS):
            if missing := {*self._copied} - {*machine.engine.volumes[name].writes} - self._undone:
                self._oracle.report(Rule.UPLOADS_STAY, f"{container} lacks {missing} in {name}")
