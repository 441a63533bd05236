"""Partition the build cache by scope, which is a group of stacks in the access policy.

Each partition is a separate cache, identified by its namespace. Partitions share no steps, cache
mounts, downloads or history.

<data root>/build/scopes/<namespace>/   the directories of one partition
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from engine.ports.records import RecordChange, RecordKind, Records

if TYPE_CHECKING:
    from engine.builder.env import BuildEnv

_KIND: Final = "scoped build cache"


class CachePartitions:
    """Holds a `BuildEnv` for each cache namespace that has been used on this node."""

    def __init__(self, root: Path, create: Callable[[str, Path], BuildEnv]) -> None:
        """`create` returns the environment for a namespace and its directory."""
        self._root = root
        self._create = create
        self._envs: dict[str, BuildEnv] = {}

    async def load(self) -> None:
        """Load the layer records of every partition that exists on disk."""
        for directory in list(self._root.glob("*")):
            await self.ensure(directory.name).cache.load()

    def ensure(self, namespace: str) -> BuildEnv:
        """Return a namespace's environment, creating it if necessary."""
        if namespace not in self._envs:
            self._envs[namespace] = self._create(namespace, self._root / namespace)
        return self._envs[namespace]

    def all(self) -> list[BuildEnv]:
        """Return the environments of all partitions."""
        return list(self._envs.values())


def list_caches(env: BuildEnv) -> list[BuildEnv]:
    """Return one `BuildEnv` per visible cache. An administrator also sees every partition."""
    return [env, *(env.partitions.all() if env.partitions else ())]


class PartitionRecords:
    """Implements `Records` for one namespace, using a record kind that older releases ignore."""

    def __init__(self, records: Records, namespace: str) -> None:
        self._records = records
        self._namespace = namespace

    async def load(self, kind: RecordKind) -> dict[str, bytes]:
        """Implement `Records.load`."""
        prefix = self._get_prefix(kind)
        documents = await self._records.load(_KIND)
        return {
            key.removeprefix(prefix): document
            for key, document in documents.items()
            if key.startswith(prefix)
        }

    async def apply(self, changes: Sequence[RecordChange]) -> None:
        """Implement `Records.apply`."""
        await self._records.apply(
            [
                RecordChange(_KIND, self._get_prefix(change.kind) + change.key, change.document)
                for change in changes
            ]
        )

    async def sync_files(self) -> None:
        """Implement `Records.sync_files`."""
        await self._records.sync_files()

    def _get_prefix(self, kind: RecordKind) -> str:
        return f"{self._namespace}/{kind}/"
