"""The pulls in progress, from which peers may already read."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from agent.images.wire import ImageDocuments
from skep.api.types.distribution.cluster_images import ImageGrant
from skep.process.notifier import Notifier


@dataclass(slots=True)
class SharedPull:
    """What the running pulls of one image have received so far.

    documents:  by platform.
    paths:      by digest, the partial file of each running download, or the verified blob.
    """

    pull_count: int = 0
    documents: dict[str, ImageDocuments] = field(default_factory=dict)
    paths: dict[str, Path] = field(default_factory=dict)
    changed: Notifier = field(default_factory=Notifier)


class SharedPulls:
    """The running pulls, by image and namespace. One scope's pull is hidden from other scopes."""

    def __init__(self) -> None:
        self._pulls: dict[tuple[str, str, str], SharedPull] = {}

    def find(self, grant: ImageGrant, namespace: str) -> SharedPull | None:
        """Return the running pull of an image into a namespace."""
        return self._pulls.get((grant.Repository, grant.Digest, namespace))

    @contextmanager
    def join(self, grant: ImageGrant, namespace: str) -> Iterator[SharedPull]:
        """Share a pull for the duration of the block."""
        key = grant.Repository, grant.Digest, namespace
        pull = self._pulls.setdefault(key, SharedPull())
        pull.pull_count += 1
        try:
            yield pull
        finally:
            pull.pull_count -= 1
            if not pull.pull_count:
                del self._pulls[key]
                pull.changed.notify()
