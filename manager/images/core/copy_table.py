"""The leader's working copy of the local images, with the order that each keeper gets."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TypeVar

from manager.images.core.copies import CopyPlan
from manager.state.objects.image import LocalImage
from skep.api.types.distribution.cluster_images import ImageGrant, KeepOrder

T = TypeVar("T")


class CopyTable:
    """It is ahead of the store, and also works while older managers cannot store local images."""

    def __init__(self) -> None:
        self._by_digest: dict[str, dict[str, LocalImage]] = {}
        self._by_repository: dict[str, dict[str, LocalImage]] = {}
        self._orders: dict[str, dict[str, KeepOrder]] = {}

    def __iter__(self) -> Iterator[LocalImage]:
        return (image for images in self._by_digest.values() for image in images.values())

    def has_digest(self, digest: str) -> bool:
        """Return whether a digest is that of a needed local image."""
        return digest in self._by_digest

    def list_by_digest(self, digest: str) -> list[LocalImage]:
        """Return the images with a digest, in all repositories and namespaces."""
        return [*self._by_digest.get(digest, {}).values()]

    def list_by_repository(self, repository: str) -> Collection[LocalImage]:
        """Return a repository's images, in all namespaces."""
        return self._by_repository.get(repository, {}).values()

    def find(self, repository: str, digest: str, namespace: str) -> LocalImage | None:
        """Return an image, if it is needed and local."""
        images = self.list_by_digest(digest)
        return next(
            (i for i in images if (i.repository, i.namespace) == (repository, namespace)), None
        )

    def list_orders(self, node_id: str) -> list[KeepOrder]:
        """Return a node's orders in a stable order."""
        orders = self._orders.get(node_id, {})
        return [orders[image_id] for image_id in sorted(orders)]

    def put(self, plan: CopyPlan) -> None:
        """Add or replace an image."""
        image = plan.image
        self.remove(image)
        self._by_digest.setdefault(image.digest, {})[image.id] = image
        self._by_repository.setdefault(image.repository, {})[image.id] = image
        grant = ImageGrant(
            Repository=image.repository,
            Digest=image.digest,
            Owner=image.owner,
            Confinement=image.confinement,
        )
        order = KeepOrder(Grant=grant, Platforms=plan.platforms)
        for node_id in image.keeper_ids:
            self._orders.setdefault(node_id, {})[image.id] = order

    def remove(self, image: LocalImage) -> None:
        """Remove the image with this id, if it exists."""
        old = self._by_digest.get(image.digest, {}).get(image.id)
        if old is None:
            return
        _remove_entry(self._by_digest, old.digest, old.id)
        _remove_entry(self._by_repository, old.repository, old.id)
        for node_id in old.keeper_ids:
            _remove_entry(self._orders, node_id, old.id)


def _remove_entry(index: dict[str, dict[str, T]], key: str, image_id: str) -> None:
    del index[key][image_id]
    if not index[key]:
        del index[key]
