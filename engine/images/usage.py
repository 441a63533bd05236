"""Record when each image was last used, for the removal of unused images."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager

import msgspec

from engine.ports.records import RecordChange, Records


class UsageRecord(msgspec.Struct, frozen=True):
    """The stored time of an image's last use."""

    used_ns: int


class ImageUsage:
    """The times of the images' last use, by id. A use is durable only after `flush`.

    awaited_ids:  the images that a deploy has built, and that no spec names yet.
    promoted_ns:  when promotions have made their tags, which no spec may name yet.
    """

    def __init__(self, records: Records) -> None:
        self.awaited_ids: set[str] = set()
        self.promoted_ns: dict[str, int] = {}
        self._records = records
        self._used_ns: dict[str, int] = {}
        self._dirty_ids: set[str] = set()
        self._uploads: Counter[str] = Counter()

    async def load(self, image_ids: Collection[str]) -> None:
        """Load the records; delete those whose image an older release has removed."""
        documents = await self._records.load("image use")
        self._used_ns = {
            image_id: msgspec.json.decode(document, type=UsageRecord).used_ns
            for image_id, document in documents.items()
            if image_id in image_ids
        }
        self._dirty_ids = documents.keys() - self._used_ns.keys()

    def get_used_ns(self, image_id: str) -> int:
        """Return the time of an image's last use; 0 if none is recorded."""
        return self._used_ns.get(image_id, 0)

    def touch(self, image_id: str, now_ns: int) -> None:
        """Record a use of an image. A clock that is behind does not make the image older."""
        self._used_ns[image_id] = max(now_ns, self._used_ns.get(image_id, 0))
        self._dirty_ids.add(image_id)

    def await_spec(self, image_id: str, now_ns: int) -> None:
        """Protect an image that a deploy has built, until the deploy has written its specs."""
        self.touch(image_id, now_ns)
        self.awaited_ids.add(image_id)

    def forget(self, image_id: str) -> None:
        """Forget an image whose record has been deleted."""
        self._used_ns.pop(image_id, None)
        self._dirty_ids.discard(image_id)
        self.awaited_ids.discard(image_id)

    async def flush(self) -> None:
        """Write the changes since the last call. Errors: Internal."""
        changes = [RecordChange("image use", key, self._encode(key)) for key in self._dirty_ids]
        if changes:
            self._dirty_ids = set()
            try:
                await self._records.apply(changes)
            except BaseException:
                self._dirty_ids.update(change.key for change in changes)
                raise

    @contextmanager
    def uploading(self, digest: str) -> Iterator[None]:
        """Mark the image with a digest as being sent to a peer, for the duration of the block."""
        self._uploads[digest] += 1
        try:
            yield
        finally:
            self._uploads -= Counter([digest])

    def is_uploading(self, digest: str) -> bool:
        """Return whether a peer is fetching the image with a digest."""
        return digest in self._uploads

    def _encode(self, image_id: str) -> bytes | None:
        used_ns = self._used_ns.get(image_id)
        return None if used_ns is None else msgspec.json.encode(UsageRecord(used_ns))
