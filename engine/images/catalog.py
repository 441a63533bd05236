"""The images, references and indexes that a store shows."""

from __future__ import annotations

from dataclasses import dataclass, field

from engine.images.indexes import IndexTable
from engine.images.record import ImageRecord


@dataclass(slots=True)
class ImageCatalog:
    """Images by id, and the image id of each normalized reference."""

    images: dict[str, ImageRecord] = field(default_factory=dict)
    references: dict[str, str] = field(default_factory=dict)
    references_by_image: dict[str, set[str]] = field(default_factory=dict)
    indexes: IndexTable = field(default_factory=IndexTable)

    def set_reference(self, name: str, image_id: str) -> None:
        """Point a reference to an image, and remove the index that it had."""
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
