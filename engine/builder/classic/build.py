"""Build for clients that send their files with the request and read lines: `POST /build`."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from enum import Enum

from api.errors import InvalidArgument, SkepError
from engine.builder.build import build, release
from engine.builder.classic.clients import BuildSessions, FilesAndSession
from engine.builder.classic.output import ClassicOutput
from engine.builder.classic.progress import ProgressWriter, Teller, teller_of
from engine.builder.client import BuildClient, RegistryCredentials
from engine.builder.dockerfile.errors import StepFailed
from engine.builder.dockerfile.instructions import Dockerfile
from engine.builder.env import BuildEnv
from engine.builder.exporters.export import export
from engine.builder.progress.journal import ProgressJournal
from engine.builder.requests import BuildRequest, Export
from engine.builder.sources.read_dockerfile import dockerfile_names, parse_in_thread

_COMMAND = re.compile(r'process "(.*)" did not complete successfully', re.DOTALL)
_NEWS_PER_TURN = 500  # of the event loop


class FilesFrom(Enum):
    """Where a build's files come from: the value is what clients call it as a remote context."""

    BODY = ""
    SESSION = "client-session"
    OTHER_REQUEST = "upload-request"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClassicOrder:
    """A build, where its result goes, and how the client wants to hear of it.

    `build_id` is the name by which the client may cancel it. `session` names that of a client of
    BuildKit, "" for others, and `files` where its files come from. `is_quiet` wants the image's id
    alone, `wants_trace` news in BuildKit's form.
    """

    request: BuildRequest
    exports: tuple[Export, ...]
    logins: Mapping[str, RegistryCredentials] = field(default_factory=dict)
    build_id: str = ""
    session: str = ""
    files: FilesFrom = FilesFrom.BODY
    is_quiet: bool = False
    wants_trace: bool = False


async def build_classic(
    env: BuildEnv,
    sessions: BuildSessions,
    order: ClassicOrder,
    chunks: AsyncIterator[bytes],
    answers: ProgressWriter,
) -> None:
    """Build from a context that arrives, and tell the client what happens.

    Errors:  InvalidArgument (no proper tar, no Dockerfile), and all of `build` and `export`.
    """
    with env.active_builds.under(order.build_id):
        async with _client(env, sessions, order, chunks) as client:
            trace = await sessions.tracer() if order.wants_trace else None
            dockerfile = None if trace else await _dockerfile(client, order.request)
            order = replace(order, request=replace(order.request, parsed=dockerfile))
            options = order.request.options
            output = ClassicOutput(dockerfile, options.target, uses_cache=options.no_cache is None)
            teller = teller_of(answers, output, trace, is_quiet=order.is_quiet)
            try:
                async with _followed(teller) as journal:
                    response = await _make(env, order, client, journal)
            except SkepError as error:
                teller.fail()
                if isinstance(error, StepFailed) and not order.wants_trace:
                    raise _in_old_words(error) from error
                raise
            teller.succeed(response)


@asynccontextmanager
async def _client(
    env: BuildEnv, sessions: BuildSessions, order: ClassicOrder, chunks: AsyncIterator[bytes]
) -> AsyncIterator[BuildClient]:
    """Lend the client, its files received. Errors: InvalidArgument, NotFound (its session)."""
    async with AsyncExitStack() as lent:
        session = await sessions.client(order.session) if order.session else None
        if session is not None and order.files is FilesFrom.SESSION:
            yield session
            return
        content: AsyncIterator[bytes] | None = None if order.request.context else chunks
        if order.files is FilesFrom.OTHER_REQUEST:
            content = await lent.enter_async_context(env.active_builds.brought(order.build_id))
        files = await lent.enter_async_context(
            env.uploads.receive(content, order.logins, is_classic=not order.wants_trace)
        )
        yield FilesAndSession(files, session) if session else files


async def _dockerfile(client: BuildClient, request: BuildRequest) -> Dockerfile | None:
    """Return the Dockerfile, so that its mistakes are told before anything happens.

    None for that of a remote context, which the build fetches.
    """
    if request.context:
        return None
    name = request.dockerfile
    names = dockerfile_names(name)
    found = await client.read(request.dockerfile_dir, names)
    if not found:
        raise InvalidArgument(f"Cannot locate specified Dockerfile: {name[:200]}")
    return await parse_in_thread(request, found[name if name in found else names[-1]])


async def _make(
    env: BuildEnv, order: ClassicOrder, client: BuildClient, journal: ProgressJournal
) -> dict[str, str]:
    built = await build(env, order.request, client, journal)
    try:
        return await export(env, built, order.exports, client, journal)
    finally:
        release(env, built)


@asynccontextmanager
async def _followed(teller: Teller) -> AsyncIterator[ProgressJournal]:
    """Yield a journal; in the end the client has been told all of it."""
    journal = ProgressJournal()

    async def follow() -> None:
        async for news in journal.follow():
            for start in range(0, len(news), _NEWS_PER_TURN):
                teller.take(news[start : start + _NEWS_PER_TURN])
                await asyncio.sleep(0)

    following = asyncio.create_task(follow())
    try:
        yield journal
    finally:
        journal.close()
        await following


def _in_old_words(error: StepFailed) -> StepFailed:
    """Return the error of a command as the first builder words it, which programs look for."""
    found = _COMMAND.search(error.message)
    command = found[1] if found else ""
    return StepFailed(
        f"The command '{command}' returned a non-zero code: {error.exit_code}",
        error.exit_code,
        error.filename,
        error.source,
        error.lines,
    )
