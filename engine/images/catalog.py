"""The image store's in-memory tables of images, references and indexes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

import msgspec
from msgspec.structs import replace

from engine.images.record import ImageRecord, IndexRecord
from skep.api.references import Reference, parse_normalized

# Older releases would push a partial index as if it were complete. This prefix on the image id
# makes them treat the index record as stale and keep only the reference.
_PARTIAL_PREFIX = "partial:"


def encode_index_record(index: IndexRecord) -> bytes:
    """Encode an index for the database."""
    prefix = _PARTIAL_PREFIX if index.is_partial else ""
    return msgspec.json.encode(replace(index, image=prefix + index.image))


def decode_index_record(document: bytes) -> IndexRecord:
    """Decode an index that was encoded by `encode_index_record`."""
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
        """Return the references that point to another image but list this image in their index.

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


@dataclass(slots=True)
class ImageCatalog:
    """Images by id, and the image id of each normalized reference.

    A digest reference in `references` means that the image exists in a registry. A tagged image
    can also be addressed as `REPOSITORY@DIGEST`. Such a *local digest* is computed on demand and
    never stored, because trust policies, scopes and tasks treat stored digests as proof of origin.
    """

    images: dict[str, ImageRecord] = field(default_factory=dict)
    references: dict[str, str] = field(default_factory=dict)
    references_by_image: dict[str, set[str]] = field(default_factory=dict)
    indexes: IndexTable = field(default_factory=IndexTable)

    def set_reference(self, name: str, image_id: str) -> None:
        """Point a reference to an image, and remove the reference's previous index."""
        self.remove_reference(name)
        self.references[name] = image_id
        self.references_by_image.setdefault(image_id, set()).add(name)

    def remove_reference(self, name: str) -> None:
        """Remove a reference and its index, if it exists."""
        image_id = self.references.pop(name, None)
        if image_id is not None:
            names = self.references_by_image[image_id]
            names.discard(name)
            if not names:
                del self.references_by_image[image_id]
            self.indexes.put(name, None)

    def get_digest(self, name: str) -> str:
        """Return the digest of a reference's index or manifest; "" if it is unknown."""
        descriptor = (self.indexes.get(name) or self.images[self.references[name]]).descriptor
        return descriptor.digest if descriptor else ""

    def list_names(self, image_id: str) -> list[Reference]:
        """Return an image's references, plus a local digest for each repository without a digest.

        Local digests come last, because scripts read `RepoDigests[0]` after a push.
        """
        names = [*map(parse_normalized, sorted(self.references_by_image.get(image_id, ())))]
        in_registry = {name.name for name in names if name.digest}
        local_digests = (
            name.bare().with_digest(digest)
            for name in names
            if name.name not in in_registry and (digest := self.get_digest(str(name)))
        )
        return [*names, *dict.fromkeys(local_digests)]

    def find_references(self, reference: Reference) -> list[str]:
        """Return the stored form of a reference; for a local digest, the tags with that digest."""
        if not reference.digest:
            name = str(reference.with_default_tag())
            return [name] if name in self.references else []
        if (name := f"{reference.name}@{reference.digest}") in self.references:
            return [name]
        return sorted(
            name
            for name in self.references
            if name.rpartition(":")[0] == reference.name
            and self.get_digest(name) == reference.digest
        )

    def find_image_index(self, image_id: str) -> IndexRecord | None:
        """Return the index for an image, preferring a tagged index, then the largest."""
        candidates = [
            (("@" not in name, len(index.entries), name), index)
            for name in self.references_by_image.get(image_id, ())
            if (index := self.indexes.get(name))
        ]
        return max(candidates)[1] if candidates else None

    def has_own_name(self, image_id: str, index_names: Iterable[str]) -> bool:
        """Return whether an image is referenced independently of the indexes in `index_names`.

        This is the case if it has a tag, or a digest reference in a different repository.
        """
        prefixes = tuple(f"{parse_normalized(name).name}@" for name in index_names)
        names = self.references_by_image.get(image_id, ())
        return not all(name.startswith(prefixes) for name in names)
