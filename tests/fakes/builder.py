"""A builder that reads what a client offers and makes an image of nothing."""

from __future__ import annotations

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path

from api.errors import NotFound, Unsupported
from engine.builder.buildkit.builder import Builder
from engine.builder.cache.core.usage import CacheUsage, PruneRule
from engine.builder.dockerfile.errors import StepFailed
from engine.builder.dockerfile.instructions import Dockerfile, Lines
from engine.builder.plan.steps import Target
from engine.builder.ports.client import BuildClient, FilesWanted, Login
from engine.builder.progress.events import CANCELED, LogNews, StepNews
from engine.builder.progress.journal import Journal
from engine.builder.requests import BuildRequest, Built, BuiltImage, Export
from engine.builder.sources.fetch import Sources
from engine.core.images.image_config import ImageConfigFile
from engine.core.images.manifest import Platform

MACHINE = Platform(os="linux", architecture="amd64")
DIGEST = f"sha256:{'5' * 64}"


class FakeFolders:
    """Directories below one, by key; a second user of a key gets another."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._busy: set[Path] = set()

    @asynccontextmanager
    async def lend(self, key: str) -> AsyncIterator[Path]:
        """Fulfil `Builder.lend_copy`."""
        name = hashlib.sha256(key.encode()).hexdigest()[:16]
        path = next(
            path
            for number in range(100)
            if (path := self._root / f"{name}-{number}") not in self._busy
        )
        path.mkdir(parents=True, exist_ok=True)
        self._busy.add(path)
        try:
            yield path
        finally:
            self._busy.discard(path)


class NoUploads:
    """Receives nothing."""

    def receive(
        self,
        chunks: AsyncIterator[bytes] | None,
        logins: Mapping[str, Login],
        *,
        is_classic: bool = False,
    ) -> AbstractAsyncContextManager[BuildClient]:
        """Fulfil `BuildUploads.receive`."""
        raise Unsupported("no context can be received here")


class FakeBuilder:
    """Knows three instructions: COPY fetches the context, RUN logs its text, `RUN false` fails.

    `RUN sleep` waits until it is cancelled.
    """

    def __init__(self, root: Path) -> None:
        self.root = root
        self.folders = FakeFolders(root / "folders")
        self.cache = [CacheUsage(id="layer", description="[1] RUN x", size=5_000_000)]
        self.requests: list[BuildRequest] = []
        self.exports: list[Export] = []
        self.contexts: list[dict[str, bytes]] = []
        self.is_sleeping = asyncio.Event()
        self.is_fetching = asyncio.Event()
        self.was_cancelled = asyncio.Event()
        self.was_released = asyncio.Event()

    def verbs(self) -> Builder:
        """Return the verbs as BuildKit's services want them."""
        return Builder(
            build=self.build,
            answer=self.answer,
            export=self.export,
            release=lambda _: self.was_released.set(),
            sources=self.sources,
            usage=self.usage,
            prune=self.prune,
            lend_copy=self.folders.lend,
            uploads=NoUploads(),
            history=self.root / "history",
            version="0.0",
            platform=MACHINE,
            platforms=self.platforms,
            gateway=lambda: "172.17.0.1",
        )

    async def platforms(self) -> list[Platform]:
        """Fulfil `Builder.platforms`."""
        return [MACHINE]

    def sources(self, client: BuildClient, journal: Journal) -> Sources:
        """Fulfil `Builder.sources`."""
        raise Unsupported("nothing is fetched here")

    async def build(self, request: BuildRequest, client: BuildClient, journal: Journal) -> Built:
        """Fulfil `Builder.build`."""
        self.requests.append(request)
        read = await client.read(request.dockerfile_folder, [request.dockerfile])
        if request.dockerfile not in read:
            raise NotFound(f"no such file: {request.dockerfile}")
        source = read[request.dockerfile]
        for number, line in enumerate(source.decode().splitlines(), 1):
            await self._step(client, journal, number, line, source)
        target = Target(platform=MACHINE, tree=None, config=ImageConfigFile(architecture="amd64"))
        file = Dockerfile(filename=request.dockerfile, source=source)
        return Built(dockerfile=file, images=(BuiltImage(target=target, tree=()),))

    async def answer(
        self, request: BuildRequest, client: BuildClient, journal: Journal, question: str
    ) -> dict[str, bytes]:
        """Fulfil `Builder.answer`."""
        raise Unsupported(f"unsupported request {question}")

    async def export(
        self, built: Built, exports: Sequence[Export], client: BuildClient, journal: Journal
    ) -> dict[str, str]:
        """Fulfil `Builder.export`."""
        self.exports += exports
        return dict.fromkeys(("containerimage.config.digest", "containerimage.digest"), DIGEST)

    async def usage(self) -> list[CacheUsage]:
        """Fulfil `Builder.usage`."""
        return self.cache

    async def prune(self, rule: PruneRule) -> list[CacheUsage]:
        """Fulfil `Builder.prune`."""
        gone, self.cache = self.cache, []
        return gone

    async def _step(
        self, client: BuildClient, journal: Journal, number: int, line: str, source: bytes
    ) -> None:
        news = StepNews(
            id=f"sha256:{hashlib.sha256(line.encode()).hexdigest()}",
            name=f"[{number}] {line}",
            started_ns=time.time_ns(),
        )
        journal.add(news)
        error = ""
        try:
            if line.startswith("COPY"):
                await self._fetch(client)
            elif line == "RUN false":
                error = "exit code: 1"
                raise StepFailed(error, 1, "Dockerfile", source, [Lines(number, number)])
            elif line == "RUN sleep":
                self.is_sleeping.set()
                await asyncio.Event().wait()
            elif line.startswith("RUN"):
                data = f"{line[4:]}\n".encode()
                journal.add(LogNews(step=news.id, stream=1, data=data, at_ns=time.time_ns()))
        except asyncio.CancelledError:
            error = CANCELED
            self.was_cancelled.set()
            raise
        finally:
            journal.add(
                StepNews(
                    id=news.id,
                    name=news.name,
                    started_ns=news.started_ns,
                    completed_ns=time.time_ns(),
                    error=error,
                )
            )

    async def _fetch(self, client: BuildClient) -> None:
        self.is_fetching.set()
        async with client.folder(FilesWanted("context"), lambda _: None) as root:
            self.contexts.append(
                {
                    str(path.relative_to(root)): path.read_bytes()
                    for path in sorted(root.rglob("*"))
                    if path.is_file()
                }
            )
