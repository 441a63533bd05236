"""Transfer the local contexts that a build's steps read from the client."""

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
    """Requests each local context once, in `fetch`, and holds it until `close`."""

    def __init__(
        self, client: BuildClient, journal: ProgressJournal, now_ns: Callable[[], int]
    ) -> None:
        self._client = client
        self._journal = journal
        self._now_ns = now_ns
        self._trees: dict[str, asyncio.Future[FileTree]] = {}
        self._holders: list[asyncio.Task[None]] = []

    def fetch(self, paths: Mapping[str, tuple[str, ...]], ignored: Sequence[str]) -> None:
        """Start the transfers, so that they overlap with the steps that need no context.

        `paths` are the paths that the plan reads from each context, () for all. `ignored` has the
        ignore patterns of the main context. A named context has its own ignore file.
        """
        for name, follow in paths.items():
            request = LocalFilesRequest(name, follow, ignored if name == CONTEXT else ())
            future = self._trees[name] = asyncio.get_running_loop().create_future()
            holder = asyncio.create_task(
                self._transfer_and_hold(request), name=f"local-context:{name}"
            )
            holder.add_done_callback(partial(_propagate_failure, future=future))
            self._holders.append(holder)

    async def wait_for_files(self, name: str) -> FileTree:
        """Wait for a local context and return its files. Errors: as `open_directory`."""
        return await asyncio.shield(self._trees[name])

    async def close(self) -> None:
        """Release all contexts."""
        for holder in self._holders:
            await cancel(holder)

    async def _transfer_and_hold(self, request: LocalFilesRequest) -> None:
        """Transfer a context, and keep it open until this task is cancelled.

        The task that enters the context manager must also exit it.
        """
        name = request.name
        is_main = name == CONTEXT
        title = "[internal] load build context" if is_main else f"[context {name}] load from client"
        step = Vertex(id=vertex_id(title), name=title)
        line = "transferring context:" if is_main else f"transferring {name}:"
        async with AsyncExitStack() as stack:
            with report_step(self._journal, self._now_ns, step):
                transfer = TransferProgress(self._journal, self._now_ns, step.id, line)
                if not is_main:
                    request = replace(request, exclude=await self._read_ignore(name))
                directory = self._client.open_directory(request, transfer.update)
                root = await stack.enter_async_context(directory)
                transfer.finish()
            self._trees[name].set_result(FileTree(root, (root,)))
            await asyncio.Event().wait()

    async def _read_ignore(self, name: str) -> tuple[str, ...]:
        """Return the patterns of a named context's ignore file. Errors: InvalidArgument."""
        content = (await self._client.read(name, [IGNORE_FILE])).get(IGNORE_FILE, b"")
        patterns = await asyncio.to_thread(parse_dockerignore, content)
        await asyncio.to_thread(PathPatterns, patterns)  # validates them, and their limits
        return patterns


def _propagate_failure(holder: asyncio.Task[None], future: asyncio.Future[FileTree]) -> None:
    """Pass the failure or cancellation of a transfer on to its waiters."""
    if holder.cancelled():
        future.cancel()
    elif (error := holder.exception()) is not None and not future.done():
        future.set_exception(error)
        future.exception()  # mark it as retrieved: there may be no waiter
