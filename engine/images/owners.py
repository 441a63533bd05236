"""Track the owners of private images. An owner is an access scope's namespace of image names."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from engine.ports.records import RecordChange

_PRIVATE = ""
"""A placeholder owner that keeps an image private after its last real owner is removed."""


class OwnerTable:
    """Maps each private image to the namespaces that own it. All other images are shared.

    Each (image, namespace) pair is a separate record, so concurrent writers cannot lose updates.
    """

    def __init__(self) -> None:
        self._by_image: dict[str, set[str]] = {}

    def is_private(self, image_id: str) -> bool:
        """Return whether an image is visible only to its owners and to administrators."""
        return image_id in self._by_image

    def get(self, image_id: str) -> set[str]:
        """Return the namespaces that own an image."""
        return self._by_image.get(image_id, set()) - {_PRIVATE}

    def plan_addition(self, image_id: str, namespaces: Collection[str]) -> list[RecordChange]:
        """Return the changes that make an image private and add these namespaces as owners."""
        return _to_changes(image_id, (_PRIVATE, *namespaces), b"")

    def plan_removal(
        self, image_id: str, namespaces: Collection[str] | None = None
    ) -> list[RecordChange]:
        """Return the changes that remove these owners, or all ownership records if None."""
        removed = self._by_image.get(image_id, ()) if namespaces is None else namespaces
        return _to_changes(image_id, removed, None)

    def apply(self, changes: Iterable[RecordChange]) -> None:
        """Apply changes that have been committed to the database."""
        for change in changes:
            image_id, _, namespace = change.key.partition(" ")
            namespaces = self._by_image.setdefault(image_id, set())
            if change.document is None:
                namespaces.discard(namespace)
            else:
                namespaces.add(namespace)
            if not namespaces:
                del self._by_image[image_id]


def _to_changes(
    image_id: str, namespaces: Iterable[str], document: bytes | None
) -> list[RecordChange]:
    return [RecordChange("image owner", f"{image_id} {name}", document) for name in namespaces]
