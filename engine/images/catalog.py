"""The in-memory catalog of a store's images, references and indexes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from engine.images.indexes import IndexTable
from engine.images.record import ImageRecord, IndexRecord
from skep.api.references import Reference, parse_normalized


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
        """Return an image's references, then a local digest for repositories with no stored digest.

        The order matters: scripts read `RepoDigests[0]` after a push.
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
        """Return whether an image has a tag, or a digest outside its indexes' repositories."""
        prefixes = tuple(f"{parse_normalized(name).name}@" for name in index_names)
        names = self.references_by_image.get(image_id, ())
        return not all(name.startswith(prefixes) for name in names)
