"""The client's folders, as the steps of a build read them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial

from engine.builder.client import BuildClient, LocalFilesRequest
from engine.builder.dockerfile.dockerignore import IGNORE_FILE, parse_dockerignore
from engine.builder.dockerfile.path_patterns import PathPatterns
from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.options import CONTEXT
from engine.builder.progress.events import Vertex
from engine.builder.progress.journal import ProgressJournal
from engine.builder.progress.report import TransferProgress, report_step, vertex_id
from process.tasks import cancel


class LocalContexts:
    """Each folder is requested once, by `fetch`, and lent until `close`."""

    def __init__(
        self, client: BuildClient, journal: ProgressJournal, now_ns: Callable[[], int]
    ) -> None:
        self._client = client
        self._journal = journal
        self._now_ns = now_ns
        self._lent: dict[str, asyncio.Future[FileTree]] = {}
        self._lenders: list[asyncio.Task[None]] = []

    def fetch(self, paths: Mapping[str, tuple[str, ...]], ignored: Sequence[str]) -> None:
        """Begin the transfers, so that they run beside the steps that read no folder.

        `paths` are those that the plan reads of each folder, () for all; `ignored` has the patterns
        of files to leave out of the main context. A named context has an ignore file of its own.
        """
        for name, read in paths.items():
            wanted = LocalFilesRequest(name, read, ignored if name == CONTEXT else ())
            lent = self._lent[name] = asyncio.get_running_loop().create_future()
            lender = asyncio.create_task(self._lend(wanted), name=f"folder:{name}")
            lender.add_done_callback(partial(_pass_on, lent=lent))
            self._lenders.append(lender)

    async def tree(self, name: str) -> FileTree:
        """Wait for a local context and return its files. Errors: as `open_directory`."""
        return await asyncio.shield(self._lent[name])

    async def close(self) -> None:
        """Give all folders back."""
        for lender in self._lenders:
            await cancel(lender)

    async def _lend(self, wanted: LocalFilesRequest) -> None:
        """Hold a folder until cancelled: the task that borrows it must be the one to return it."""
        name = wanted.name
        is_main = name == CONTEXT
        title = "[internal] load build context" if is_main else f"[context {name}] load from client"
        step = Vertex(id=vertex_id(title), name=title)
        line = "transferring context:" if is_main else f"transferring {name}:"
        async with AsyncExitStack() as borrowed:
            with report_step(self._journal, self._now_ns, step):
                transfer = TransferProgress(self._journal, self._now_ns, step.id, line)
                if not is_main:
                    wanted = replace(wanted, exclude=await self._read_ignore(name))
                folder = self._client.open_directory(wanted, transfer.update)
                root = await borrowed.enter_async_context(folder)
                transfer.finish()
            self._lent[name].set_result(FileTree(root, (root,)))
            await asyncio.Event().wait()

    async def _read_ignore(self, name: str) -> tuple[str, ...]:
        """Return the patterns of a named context's ignore file. Errors: InvalidArgument."""
        content = (await self._client.read(name, [IGNORE_FILE])).get(IGNORE_FILE, b"")
        patterns = await asyncio.to_thread(parse_dockerignore, content)
        await asyncio.to_thread(PathPatterns, patterns)  # validates them, and their limits
        return patterns


def _pass_on(lender: asyncio.Task[None], lent: asyncio.Future[FileTree]) -> None:
    """Let those who wait for a folder know that it does not come."""
    if lender.cancelled():
        lent.cancel()
    elif (error := lender.exception()) is not None and not lent.done():
        lent.set_exception(error)
        lent.exception()  # it is no loss if nobody waits any more
