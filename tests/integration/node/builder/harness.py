"""A builder on a real engine, and helpers that assemble build plans without a Dockerfile."""

from __future__ import annotations

import asyncio
import hashlib
import os
import re
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from engine.builder.build import build, release_result
from engine.builder.dockerfile.instructions import LineRange
from engine.builder.env import BuildEnv
from engine.builder.exporters.export import export
from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import (
    Action,
    BuildStep,
    CopyFiles,
    CopyPart,
    LocalFiles,
    RunCommand,
    Source,
    UseImage,
)
from engine.builder.progress.events import Vertex, VertexLog
from engine.builder.progress.journal import ProgressJournal
from engine.builder.requests import BuildRequest, BuildResult, Export
from engine.builder.solver.job import BuildJob, start_job
from engine.builder.solver.solve import solve
from engine.images.load import load
from engine.images.record import ImageRecord
from engine.settings import LiveSettings, Settings
from engine.wiring import Engine, start
from tests.fakes.build_client import FakeBuildClient
from tests.integration.node.image_store import stream_chunks
from tests.integration.node.images import busybox_archive
from tests.integration.node.network_harness import run
from tests.support import xdist_worker

CONTEXT = LocalFiles("context")
_MAKES_LAYER = re.compile(r"\] (RunCommand|CopyFiles|MakeDirectory|RUN|COPY|WORKDIR)")


class StageBuilder:
    """Assembles the steps of one stage. Each step counts as one Dockerfile line."""

    def __init__(self, chain_ids: tuple[str, ...], stage: str = "") -> None:
        self.stage = stage
        self.steps: list[BuildStep] = []
        self.steps.append(self._step(UseImage(reference="busybox", chain_ids=chain_ids), None))

    def _step(self, action: Action, base: str | None, **fields: Any) -> BuildStep:
        digest = hashlib.sha256(repr((self.stage, action, base)).encode()).hexdigest()
        name = f"[{self.stage}] {type(action).__name__}"
        line = len(self.steps) + 1
        fields["lines"] = LineRange(line, line)
        return BuildStep(id=f"sha256:{digest}", name=name, action=action, base=base, **fields)

    @property
    def last(self) -> str:
        """The id of the last step."""
        return self.steps[-1].id

    def add(self, action: Action, **fields: Any) -> StageBuilder:
        """Append a step whose base is the last step."""
        self.steps.append(self._step(action, self.last, **fields))
        return self

    def run(self, script: str, *, no_cache: bool = False, **fields: Any) -> StageBuilder:
        """Append a RUN step. With `no_cache` it ignores the build cache."""
        fields.setdefault("environment", ("PATH=/bin",))
        command = RunCommand(arguments=("/bin/sh", "-c", script), **fields)
        return self.add(command, ignores_cache=no_cache)

    def copy(
        self, path: str, destination: str, source: Source = CONTEXT, **fields: Any
    ) -> StageBuilder:
        """Append a COPY step."""
        part = CopyPart(source=source, paths=(path,))
        return self.add(CopyFiles(parts=(part,), destination=destination, **fields))


@dataclass
class BuildHarness:
    """A builder on an engine with private directories, and a fake client."""

    root: Path
    settings: Settings
    engine: Engine
    env: BuildEnv
    client: FakeBuildClient = field(default_factory=FakeBuildClient)
    journal: ProgressJournal = field(default_factory=ProgressJournal)

    async def load_busybox(self) -> None:
        """Load the busybox image."""
        async for _ in load(self.env.images, stream_chunks(busybox_archive())):
            pass

    async def stop(self) -> None:
        """Stop the engine."""
        await asyncio.sleep(0)  # let new tasks start, so that they can be cancelled
        await self.engine.stop()

    async def destroy(self) -> None:
        """Stop the engine, and remove its bridge and cgroups."""
        await self.stop()
        run("ip", "link", "del", self.settings.bridge)
        for cgroup in self._cgroups():
            cgroup.rmdir()

    async def restart(self) -> None:
        """Restart the engine on the same directories."""
        await self.stop()
        self.engine = await start(LiveSettings(self.settings))
        self.env = self.engine.build

    def new_stage(self, stage: str = "") -> StageBuilder:
        """Return a new stage based on busybox."""
        image = self.env.images.store.resolve("busybox")
        return StageBuilder(tuple(image.chain_ids), stage)

    @asynccontextmanager
    async def job(self, **options: Any) -> AsyncIterator[BuildJob]:
        """Start a build job with a new progress journal."""
        self.journal = ProgressJournal()

        async def directory(source: Source) -> FileTree:
            assert isinstance(source, LocalFiles)
            return FileTree(self.client.folders[source.name])

        build_options = BuildOptions(**options)
        async with start_job(self.env, build_options, self.client, self.journal, directory) as job:
            yield job

    async def solve(self, *stages: StageBuilder, **options: Any) -> dict[str, tuple[str, ...]]:
        """Solve the stages, and return the layers of each step by its id."""
        async with self.job(**options) as job:
            return await solve(job, [step for stage in stages for step in stage.steps])

    def request(self, dockerfile: str, **options: Any) -> BuildRequest:
        """Return a request to build `dockerfile` with the client's "context" directory."""
        (self.root / "dockerfile").mkdir(exist_ok=True)
        (self.root / "dockerfile" / "Dockerfile").write_text(dockerfile)
        self.client.folders["dockerfile"] = self.root / "dockerfile"
        self.journal = ProgressJournal()
        return BuildRequest(ref="r", options=BuildOptions(**options))

    @asynccontextmanager
    async def build_result(self, dockerfile: str, **options: Any) -> AsyncIterator[BuildResult]:
        """Build a Dockerfile, yield the result, and release it afterwards."""
        request = self.request(dockerfile, **options)
        built = await build(self.env, request, self.client, self.journal)
        try:
            yield built
        finally:
            release_result(self.env, built)

    async def build(self, dockerfile: str, name: str = "", **options: Any) -> ImageRecord:
        """Build a Dockerfile and export it to the image store."""
        exporter = Export(kind="moby", attributes={"name": name} if name else {})
        async with self.build_result(dockerfile, **options) as built:
            response = await export(self.env, built, [exporter], self.client, self.journal)
        return self.env.images.store.resolve(response["containerimage.digest"])

    def output(self) -> str:
        """Return the output of the last build's RUN steps."""
        logs = [event for event in self.journal.events if isinstance(event, VertexLog)]
        return b"".join(log.data for log in logs).decode()

    def cache_hits(self) -> list[bool]:
        """Return, for each step of the last build that creates a layer, whether it was cached."""
        is_cached = {
            event.id: event.is_cached
            for event in self.journal.events
            if isinstance(event, Vertex) and event.completed_ns and _MAKES_LAYER.search(event.name)
        }
        return list(is_cached.values())

    def layer(self, layers: tuple[str, ...]) -> Path:
        """Return the directory of the top layer."""
        (name,) = self.env.cache.disk_names(layers[-1:])
        return self.env.snapshotter.layer_path(name)

    def files(self, layers: tuple[str, ...]) -> list[str]:
        """List the paths in the top layer."""
        top = self.layer(layers).resolve()
        return sorted(str(path.relative_to(top)) for path in top.rglob("*"))

    def leftovers(self) -> dict[str, list[str]]:
        """Return the resources that a finished build must have released, by kind."""
        mounts = [line.split()[4] for line in Path("/proc/self/mountinfo").read_text().splitlines()]
        links = run("ip", "-o", "link", "show", "master", self.settings.bridge).stdout
        return {
            "mounts": [mount for mount in mounts if mount.startswith(f"{self.root}/")],
            "links": links.splitlines(),
            "netns": _names(self.root / "exec" / "netns"),
            "bundles": _names(self.root / "exec" / "containers"),
            "runtime": _names(self.root / "exec" / "runtime" / "runc"),
            "roots": _names(self.root / "data" / "roots"),
            "cgroups": [
                str(cgroup)
                for top in self._cgroups()
                for cgroup in top.iterdir()
                if cgroup.is_dir()
            ],
        }

    def _cgroups(self) -> list[Path]:
        """Return the parent cgroup of all steps, in each hierarchy."""
        name = self.settings.cgroup_parent.strip("/")
        top = Path("/sys/fs/cgroup")
        return [path for path in (top / name, *top.glob(f"*/{name}")) if path.is_dir()]


def _names(directory: Path) -> list[str]:
    return sorted(entry.name for entry in directory.iterdir()) if directory.is_dir() else []


def settings_in(root: Path, **settings: Any) -> Settings:
    """Return daemon settings with all state under `root`, and unique kernel object names."""
    name = root.name[-6:].replace("_", "x")
    return Settings(
        data_root=root / "data",
        exec_root=root / "exec",
        bridge=f"br-{name}",
        firewall_table=f"skep-{name}",
        address_pools=(xdist_worker.POOL,),
        cgroup_parent=f"/skep-{name}",
        **settings,
    )


async def start_builder(settings: Settings) -> BuildHarness:
    """Start a builder, which recovers any state that a killed builder left."""
    engine = await start(LiveSettings(settings))
    return BuildHarness(settings.data_root.parent, settings, engine, engine.build)


@asynccontextmanager
async def running_builder(**settings: Any) -> AsyncIterator[BuildHarness]:
    """Yield a builder that has the busybox image, and destroy it afterwards."""
    with tempfile.TemporaryDirectory(prefix="skep-build-") as root:
        os.chmod(root, 0o711)
        harness = await start_builder(settings_in(Path(root), **settings))
        try:
            await harness.load_busybox()
            yield harness
        finally:
            await harness.destroy()
