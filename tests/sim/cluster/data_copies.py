"""Staging and a stack with a copy of its data, and the rules for that copy."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from skep.api.types.data.volume_steps import STAGING_PREFIX
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.replication import LABELS

PERSONAL = -1
ROWS, FILES = [1, 2, PERSONAL], [3, 4]
CLEANED = {"pr_rows": [1, 2], "pr_files": FILES}
_JOB = {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}
_GROUP_SUFFIX = '{{if ne .Task.Slot "1"}}-{{.Task.Slot}}{{end}}'


def build_services(stack, *, cleaner="clean:1", node="", is_group=False, use="shared"):
    """Return a shop whose worker depends on nothing."""

    def build(name, labels, mode=None, **container):
        return {
            "Name": f"{stack}_{name}",
            "Labels": {NAMESPACE_LABEL: stack, **labels},
            "Mode": mode or {"Replicated": {"Replicas": 1}},
            "TaskTemplate": {
                "ContainerSpec": {"Image": f"{name}:1", **container},
                "Placement": {"Constraints": [f"node.hostname=={node}"] if node else []},
            },
        }

    def mount(name, target, labels):
        options = {"Labels": {NAMESPACE_LABEL: stack, **labels}}
        source = f"{stack}_{name}"
        return [{"Type": "volume", "Source": source, "Target": target, "VolumeOptions": options}]

    rows = mount("rows" + _GROUP_SUFFIX * is_group, "/rows", {})
    files = mount("files", "/files", {"skep.volume": use} if use else {})
    database = {"skep.backup.dump": "dump", "skep.backup.load": "load"} | (
        LABELS if is_group else {}
    )
    needs_db = {"skep.depends_on": "db:healthy"}
    cleans = needs_db | {"skep.cleans-data": "true"}
    return [
        build("worker", {}),
        build("db", database, {"Replicated": {"Replicas": 3 if is_group else 1}}, Mounts=rows),
        build("migrate", needs_db, _JOB, Args=["sleep", "1"]),
        build("web", {"skep.depends_on": "migrate:complete"}, Mounts=files),
        *([build("clean", cleans, _JOB, Image=cleaner, Args=["sleep", "5"])] if cleaner else []),
    ]


class CopiedStack:
    """The stacks `staging` and `pr`. It acts as their loads and cleaning jobs.

    load_s, load_code:  the duration and the exit code of the next loads.
    cleanings:          the service of each cleaning job that has succeeded.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.load_s, self.load_code, self.must_clean = 3.0, 0, True
        self.cleanings: list[str] = []
        self._cluster = cluster
        for machine in cluster.machines:
            machine.on_container_change = self._on_change

    async def install(self, **options) -> CopiedStack:
        """Deploy staging, and give it data."""
        spec = {"Name": "staging", "Services": build_services("staging", **options)}
        await self._cluster.request("POST", "/stacks/staging/deploy", {"Spec": spec})
        assert await self.settle("staging") == ""
        for name, writes in self.read_volumes("staging_").items():
            writes.extend(FILES if name == "staging_files" else ROWS)
        return self

    async def start(self, source="staging", *, replaces=False, **options) -> dict:
        spec = {"Name": "pr", "Services": build_services("pr", **options)}
        body = {"Spec": spec, "DataFrom": source, "Replace": replaces, "Deadline": 120 * 10**9}
        body["CleanWith"] = ["pr_clean"] if options.get("cleaner", True) else []
        return await self._cluster.request("POST", "/stacks/pr/deploy", body)

    async def deploy(self, *arguments, **options) -> str:
        await self.start(*arguments, **options)
        return await self.settle()

    async def settle(self, stack="pr") -> str:
        """Wait for the end of a deploy; return why it has failed."""
        status = f"stack {stack} was never found"
        for _ in range(900):
            await asyncio.sleep(1)
            with suppress(ApiError):
                status = await self._cluster.request("GET", f"/stacks/{stack}")
                if DeployState(status["Revision"]["State"]).is_final:
                    return status["Revision"]["Reason"]
        raise AssertionError(status)

    async def is_forgotten(self) -> bool:
        try:
            await self._cluster.request("GET", "/stacks/pr")
        except ApiError as error:
            return error.status == 404
        return False

    def read_volumes(self, prefix="pr_") -> dict[str, list[int]]:
        volumes = [v for m in self._cluster.machines for v in m.engine.volumes.items()]
        found = [(name, files.writes) for name, files in volumes if name.startswith(prefix)]
        assert prefix == STAGING_PREFIX or len(dict(found)) == len(found), found
        return dict(found)

    def list_running(self) -> list[str]:
        services = (container.service for _, container in self._cluster.list_running())
        return sorted(name for name in services if name.startswith("pr_"))

    def _on_change(self, machine, container) -> None:
        world, volumes = self._cluster.world, machine.engine.volumes
        has_succeeded = not container.is_running and container.exit.code == 0
        rows = self.read_volumes().get("pr_rows", [])
        if any(name.startswith(STAGING_PREFIX) for name in container.volumes):
            if container.is_running:
                world.kernel.call_later(self.load_s, machine.engine.end, container, self.load_code)
            elif has_succeeded and {*container.volumes} <= volumes.keys():
                volumes[container.volumes[0]].writes = [*volumes[container.volumes[-1]].writes]
        elif container.service.endswith("_clean"):
            if has_succeeded:
                self.cleanings.append(container.service)
                rows[:] = [row for row in rows if row != PERSONAL]
        elif container.is_running and container.service.startswith("pr_"):
            if not all(volumes[name].writes for name in container.volumes if name in CLEANED):
                world.fail("no start before the copy", repr(container))
            if self.must_clean and PERSONAL in rows and container.service != "pr_db":
                world.fail("no start on an uncleaned copy", repr(container))
