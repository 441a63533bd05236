"""The in-memory table of multi-platform image indexes, keyed by reference."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

import msgspec
from msgspec.structs import replace

from engine.images.record import IndexRecord

# Older releases would push a partial index as if it were complete. This prefix on the image id
# makes them treat the index record as stale and keep only the reference.
_PARTIAL_PREFIX = "partial:"


def encode_index_record(index: IndexRecord) -> bytes:
    """Encode an index for the database."""
    prefix = _PARTIAL_PREFIX if index.is_partial else ""
    return msgspec.json.encode(replace(index, image=prefix + index.image))


def decode_index_record(document: bytes) -> IndexRecord:
    """Undo `encode_index_record`."""
    index = msgspec.json.decode(document, type=IndexRecord)
    return replace(index, image=index.image.removeprefix(_PARTIAL_PREFIX))


class IndexTable:
    """Maps references to indexes. A reference points to an image, and optionally to an index.

    An image listed in an index needs no reference of its own: it is kept as long as the index is
    referenced. `gc_candidates` are the blobs of new and of replaced indexes; the garbage
    collector (release.py) deletes them if they are unused.
    """

    def __init__(self) -> None:
        self._by_name: dict[str, IndexRecord] = {}
        self._names_by_image: dict[str, set[str]] = {}
        self.gc_candidates: set[str] = set()

    def get(self, name: str) -> IndexRecord | None:
        """Return the index that a normalized reference points to, if any."""
        return self._by_name.get(name)

    def all(self) -> Mapping[str, IndexRecord]:
        """Return all indexes by normalized reference. Callers must not modify the mapping."""
        return self._by_name

    def find_index_references(self, image_id: str) -> Collection[str]:
        """Return the references whose index lists an image that is not their direct target.

        Such references keep the image from being deleted.
        """
        return [
            name
            for name in self._names_by_image.get(image_id, ())
            if self._by_name[name].image != image_id
        ]

    def find_images_only_listed_by(self, names: Iterable[str]) -> list[str]:
        """Return the images that no index would list once these references are removed."""
        removed = set(names)
        images = (
            image
            for name in removed
            if name in self._by_name
            for image in self._list_other_platform_images(name)
        )
        return [
            image_id
            for image_id in dict.fromkeys(images)
            if removed.issuperset(self.find_index_references(image_id))
        ]

    def digests(self) -> set[str]:
        """Return the digests of all blobs that the indexes use."""
        return {digest for index in self._by_name.values() for digest in index.blobs}

    def put(self, name: str, index: IndexRecord | None) -> None:
        """Point a reference to an index; None removes its index."""
        previous = self._by_name.pop(name, None)
        for image_id in previous.images if previous else ():
            names = self._names_by_image[image_id]
            names.discard(name)
            if not names:
                del self._names_by_image[image_id]
        self.gc_candidates.update(previous.blobs if previous else ())
        if index is not None:
            self._by_name[name] = index
            for image_id in index.images:
                self._names_by_image.setdefault(image_id, set()).add(name)

    def _list_other_platform_images(self, name: str) -> list[str]:
        """Return the images of an index, except the image that the reference points to."""
        index = self._by_name[name]
        return [image for image in index.images if image != index.image]
