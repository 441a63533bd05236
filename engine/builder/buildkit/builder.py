"""What BuildKit's services stand on. Nothing here needs the libraries of gRPC."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from engine.builder.cache.core.usage import CacheUsage, PruneRule
from engine.builder.ports.client import BuildClient
from engine.builder.ports.uploads import BuildUploads
from engine.builder.progress.journal import Journal
from engine.builder.requests import BuildRequest, Built, Export
from engine.builder.sources.fetch import Sources
from engine.core.images.manifest import Platform

LendCopy = Callable[[str], AbstractAsyncContextManager[Path]]
"""Lends the directory of a key: as it was left, a new one, or another while a build has it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Builder:
    """The verbs of `engine.build` with their environment, and facts that clients ask for.

    `lend_copy` lends directories for copies of clients' folders.
    `platform` is the machine's own, `platforms` are all whose commands run here.
    `gateway` gives the host's address as containers see it, "" for none; `history` is the directory
    for builds that have ended.
    """

    build: Callable[[BuildRequest, BuildClient, Journal], Coroutine[Any, Any, Built]]
    answer: Callable[
        [BuildRequest, BuildClient, Journal, str], Coroutine[Any, Any, dict[str, bytes]]
    ]
    export: Callable[
        [Built, Sequence[Export], BuildClient, Journal], Coroutine[Any, Any, dict[str, str]]
    ]
    release: Callable[[Built], None]
    sources: Callable[[BuildClient, Journal], Sources]
    usage: Callable[[], Coroutine[Any, Any, list[CacheUsage]]]
    prune: Callable[[PruneRule], Coroutine[Any, Any, list[CacheUsage]]]
    lend_copy: LendCopy
    uploads: BuildUploads
    history: Path
    version: str
    platform: Platform
    platforms: Callable[[], Coroutine[Any, Any, Sequence[Platform]]]
    gateway: Callable[[], str]
