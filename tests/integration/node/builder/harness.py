"""A builder on a real engine, and plans made by hand."""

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

from engine.builder.build import build, release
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
from tests import xdist_worker
from tests.fakes.build_client import FakeBuildClient
from tests.integration.node.image_store import stream_chunks
from tests.integration.node.images import busybox_archive
from tests.integration.node.network_harness import run

CONTEXT = LocalFiles("context")
_MAKES_LAYER = re.compile(r"\] (RunCommand|CopyFiles|MakeDirectory|RUN|COPY|WORKDIR)")


class StageBuilder:
    """Steps one on another, as a stage has them; each is a line."""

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
        """Add a step on the last one."""
        self.steps.append(self._step(action, self.last, **fields))
        return self

    def run(self, script: str, *, new: bool = False, **fields: Any) -> StageBuilder:
        """Add a shell command."""
        fields.setdefault("environment", ("PATH=/bin",))
        command = RunCommand(arguments=("/bin/sh", "-c", script), **fields)
        return self.add(command, ignores_cache=new)

    def copy(
        self, path: str, destination: str, source: Source = CONTEXT, **fields: Any
    ) -> StageBuilder:
        """Add a copy of files."""
        part = CopyPart(source=source, paths=(path,))
        return self.add(CopyFiles(parts=(part,), destination=destination, **fields))


@dataclass
class BuildHarness:
    """A builder in a directory of its own."""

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
        """End the engine."""
        await asyncio.sleep(0)  # what was just spawned is to begin, so that it can be ended
        await self.engine.stop()

    async def destroy(self) -> None:
        """End the engine, and take away what it has beside its directory."""
        await self.stop()
        run("ip", "link", "del", self.settings.bridge)
        for group in self._cgroups():
            group.rmdir()

    async def restart(self) -> None:
        """End the engine and start another one on the same directories."""
        await self.stop()
        self.engine = await start(LiveSettings(self.settings))
        self.env = self.engine.build

    def chain(self, stage: str = "") -> StageBuilder:
        """Return a stage on busybox."""
        image = self.env.images.store.resolve("busybox")
        return StageBuilder(tuple(image.chain_ids), stage)

    @asynccontextmanager
    async def job(self, **options: Any) -> AsyncIterator[BuildJob]:
        """Begin a build, with a journal of its own."""
        self.journal = ProgressJournal()

        async def directory(source: Source) -> FileTree:
            assert isinstance(source, LocalFiles)
            return FileTree(self.client.folders[source.name])

        asked = BuildOptions(**options)
        async with start_job(self.env, asked, self.client, self.journal, directory) as job:
            yield job

    async def solve(self, *chains: StageBuilder, **options: Any) -> dict[str, tuple[str, ...]]:
        """Make all steps of some stages."""
        async with self.job(**options) as job:
            return await solve(job, [step for chain in chains for step in chain.steps])

    def request(self, dockerfile: str, **options: Any) -> BuildRequest:
        """Return the request to build a Dockerfile; "context" is the client's folder."""
        (self.root / "dockerfile").mkdir(exist_ok=True)
        (self.root / "dockerfile" / "Dockerfile").write_text(dockerfile)
        self.client.folders["dockerfile"] = self.root / "dockerfile"
        self.journal = ProgressJournal()
        return BuildRequest(ref="r", options=BuildOptions(**options))

    @asynccontextmanager
    async def built(self, dockerfile: str, **options: Any) -> AsyncIterator[BuildResult]:
        """Lend what a Dockerfile gives."""
        request = self.request(dockerfile, **options)
        built = await build(self.env, request, self.client, self.journal)
        try:
            yield built
        finally:
            release(self.env, built)

    async def build(self, dockerfile: str, name: str = "", **options: Any) -> ImageRecord:
        """Return the image of a Dockerfile."""
        asked = Export(kind="moby", attributes={"name": name} if name else {})
        async with self.built(dockerfile, **options) as built:
            said = await export(self.env, built, [asked], self.client, self.journal)
        return self.env.images.store.resolve(said["containerimage.digest"])

    def output(self) -> str:
        """Return what the commands of the last build printed."""
        logs = [each for each in self.journal.events if isinstance(each, VertexLog)]
        return b"".join(each.data for each in logs).decode()

    def cached(self) -> list[bool]:
        """Return for each step of the last build that makes a layer whether it was cached."""
        ended = {
            each.id: each.is_cached
            for each in self.journal.events
            if isinstance(each, Vertex) and each.completed_ns and _MAKES_LAYER.search(each.name)
        }
        return list(ended.values())

    def layer(self, tree: tuple[str, ...]) -> Path:
        """Return where the files of a tree's last layer are."""
        (name,) = self.env.cache.disk_names(tree[-1:])
        return self.env.snapshotter.layer_path(name)

    def files(self, tree: tuple[str, ...]) -> list[str]:
        """Return what a tree's last layer holds."""
        top = self.layer(tree).resolve()
        return sorted(str(each.relative_to(top)) for each in top.rglob("*"))

    def leftovers(self) -> dict[str, list[str]]:
        """Return what a build must not leave."""
        mounts = [line.split()[4] for line in Path("/proc/self/mountinfo").read_text().splitlines()]
        links = run("ip", "-o", "link", "show", "master", self.settings.bridge).stdout
        return {
            "mounts": [each for each in mounts if each.startswith(f"{self.root}/")],
            "links": links.splitlines(),
            "netns": _names(self.root / "exec" / "netns"),
            "bundles": _names(self.root / "exec" / "containers"),
            "runtime": _names(self.root / "exec" / "runtime" / "runc"),
            "roots": _names(self.root / "data" / "roots"),
            "cgroups": [
                str(each) for top in self._cgroups() for each in top.iterdir() if each.is_dir()
            ],
        }

    def _cgroups(self) -> list[Path]:
        """Return the parent of all commands' groups, in each hierarchy."""
        name = self.settings.cgroup_parent.strip("/")
        top = Path("/sys/fs/cgroup")
        return [each for each in (top / name, *top.glob(f"*/{name}")) if each.is_dir()]


def _names(directory: Path) -> list[str]:
    return sorted(each.name for each in directory.iterdir()) if directory.is_dir() else []


def settings_in(root: Path, **settings: Any) -> Settings:
    """Return settings of a daemon that has all of its own below a directory."""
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
    """Start a builder; one that was killed in the same place is followed."""
    engine = await start(LiveSettings(settings))
    return BuildHarness(settings.data_root.parent, settings, engine, engine.build)


@asynccontextmanager
async def running_builder(**settings: Any) -> AsyncIterator[BuildHarness]:
    """Lend a builder on an engine that has the busybox image; take all of it away in the end."""
    with tempfile.TemporaryDirectory(prefix="skep-build-") as folder:
        os.chmod(folder, 0o711)
        harness = await start_builder(settings_in(Path(folder), **settings))
        try:
            await harness.load_busybox()
            yield harness
        finally:
            await harness.destroy()
