"""The images that the nodes have reported, indexed by digest and by tag."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final, NamedTuple

from skep.api.errors import InvalidArgument
from skep.api.types.distribution.cluster_images import (
    MAX_REPORTED_IMAGES,
    ImageReport,
    PeerEndpoint,
    ReportedImage,
    is_retention_tag,
)

_MAX_UNTAGGED: Final = 10_000


class NodeImage(NamedTuple):
    """An image's name on one node."""

    node_id: str
    image: ReportedImage


class ImageInventory:
    """The latest report of each node. A report outlives its session, so down nodes are included.

    `namespaces` arguments limit a lookup to what these scopes may use; None means no limit.
    """

    def __init__(self, is_manager: Callable[[str], bool] = lambda _node_id: False) -> None:
        self._is_manager = is_manager
        self.endpoints: dict[str, PeerEndpoint] = {}
        self._by_node: dict[str, set[ReportedImage]] = {}
        # Keyed by (repository, tag or digest). The values are ordered sets, oldest report first.
        self._by_name: dict[tuple[str, str], dict[NodeImage, None]] = {}
        # By digest: the retention tags, and the latest names that local images have lost.
        self._retained: dict[str, set[NodeImage]] = {}
        self._untagged: dict[str, set[NodeImage]] = {}

    @property
    def node_ids(self) -> Collection[str]:
        """The nodes that have reported."""
        return self._by_node.keys()

    def apply(self, node_id: str, report: ImageReport) -> set[ReportedImage]:
        """Apply a node's report; return the names that have come or gone.

        Errors:  InvalidArgument if the node has too many images.
        """
        old = self._by_node.get(node_id, set())
        kept = set() if report.IsComplete else old.difference(report.Removed)
        new = kept.union(report.Added)
        if len(new) > MAX_REPORTED_IMAGES:
            raise InvalidArgument(f"a node may report at most {MAX_REPORTED_IMAGES} images")
        self._remove(node_id, old - new)
        self._record_untagged(node_id, old - new)
        for image in new - old:
            for digest in _list_retained_digests(image):
                self._retained.setdefault(digest, set()).add(NodeImage(node_id, image))
            for key in _list_keys(image):
                self._by_name.setdefault(key, {})[NodeImage(node_id, image)] = None
        self._by_node[node_id] = new
        if report.Endpoint is not None:
            self.endpoints[node_id] = report.Endpoint
        elif report.IsComplete:
            self.endpoints.pop(node_id, None)
        return old ^ new

    def list_images(self, node_id: str) -> Collection[ReportedImage]:
        """Return a node's latest report."""
        return self._by_node.get(node_id, ())

    def list_retaining_ids(self, digest: str) -> set[str]:
        """Return the nodes on which an image has a retention tag."""
        return {held.node_id for held in self._retained.get(digest, ())}

    def list_untagged_ids(
        self, repository: str, digest: str, namespaces: Collection[str] | None
    ) -> set[str]:
        """Return the nodes on which a local image has lost a name, so that it may be dangling."""
        return {
            node_id
            for node_id, image in self._untagged.get(digest, ())
            if image.Repository == repository
            and node_id in self._by_node
            and _is_visible(image, namespaces)
        }

    def forget_untagged(self, node_id: str, digest: str) -> None:
        """Record that a node no longer stores an image that has lost its name."""
        if names := self._untagged.get(digest):
            self._untagged[digest] = {held for held in names if held.node_id != node_id}

    def _record_untagged(self, node_id: str, images: Iterable[ReportedImage]) -> None:
        for image in images:
            if image.is_local:
                others = [*self._untagged.pop(image.Digest, ())][:3]
                self._untagged[image.Digest] = {NodeImage(node_id, image), *others}
        while len(self._untagged) > _MAX_UNTAGGED:
            del self._untagged[next(iter(self._untagged))]

    def forget(self, node_id: str) -> None:
        """Drop the report of a node that has been removed."""
        self._remove(node_id, self._by_node.pop(node_id, ()))
        self.endpoints.pop(node_id, None)

    def find(
        self, repository: str, tag_or_digest: str, namespaces: Collection[str] | None
    ) -> Iterator[NodeImage]:
        """Yield the images with this name, most recently reported first."""
        for held in reversed(self._by_name.get((repository, tag_or_digest), {})):
            if _is_visible(held.image, namespaces):
                yield held

    def list_in_all_namespaces(self, repository: str, digest: str) -> list[ReportedImage]:
        """Return the reports of an image, whichever scopes may use it."""
        return [held.image for held in self._by_name.get((repository, digest), ())]

    def resolve(
        self, repository: str, tag_or_digest: str, namespaces: Collection[str] | None
    ) -> NodeImage | None:
        """Return the newest local image with this name.

        A scope's own name hides a shared name. A manager's name hides a worker's, so that a stolen
        worker cannot replace an image that was built on a manager.
        """
        return max(
            (
                held
                for held in self.find(repository, tag_or_digest, namespaces)
                if held.image.is_local
            ),
            key=lambda held: (
                bool(held.image.Namespace),
                len(held.image.Platforms) if ":" in tag_or_digest else 0,  # the fullest copy
                self._is_manager(held.node_id),
                held.image.TaggedNs,
            ),
            default=None,
        )

    def _remove(self, node_id: str, images: Iterable[ReportedImage]) -> None:
        for image in images:
            for digest in _list_retained_digests(image):
                self._retained[digest].remove(NodeImage(node_id, image))
                if not self._retained[digest]:
                    del self._retained[digest]
            for key in _list_keys(image):
                del self._by_name[key][NodeImage(node_id, image)]
                if not self._by_name[key]:
                    del self._by_name[key]


def _list_keys(image: ReportedImage) -> set[tuple[str, str]]:
    return {(image.Repository, name) for name in (image.Tag, image.Digest, image.Alias) if name}


def _list_retained_digests(image: ReportedImage) -> set[str]:
    return {image.Digest, image.Alias} - {""} if is_retention_tag(image.Tag) else set()


def _is_visible(image: ReportedImage, namespaces: Collection[str] | None) -> bool:
    if image.Namespace:
        return namespaces is not None and image.Namespace in namespaces
    return namespaces is None or not image.IsPrivate
