"""Merge the nodes' images into one row for each digest in each repository."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Final

from msgspec.structs import replace

from manager.images.cleanup.core.needs import NeedIndex
from skep.api.filters import Filters, InvalidFilter
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.distribution.cluster_images import is_retention_tag
from skep.api.types.distribution.image_cleanup import ClusterImage, StoredImage, StoredName

_SOURCES: Final = ("registry", "local")
_FILTERS: Final = ("reference", "source", "service", "needed", "user")


class ImageListing:
    """The rows of `skep image ls`."""

    def __init__(self, needs: NeedIndex) -> None:
        self._needs = needs
        self._rows: dict[tuple[str, str, str], ClusterImage] = {}

    def add(self, node_name: str, images: Iterable[StoredImage]) -> None:
        """Add the images of one node."""
        for image in images:
            for key, names in _group_names(image).items():
                if (row := self._rows.get(key)) is None:
                    repository, namespace, digest = key
                    row = ClusterImage(Repository=repository, Namespace=namespace, Digest=digest)
                    self._rows[key] = row
                self._merge(row, node_name, replace(image, Names=tuple(names)))

    def list_rows(self) -> list[ClusterImage]:
        """Return the rows, sorted by name; images without a name come last."""
        rows = map(_finish, self._rows.values())
        return sorted(rows, key=lambda row: (not row.Name, row.Name, row.Namespace, row.Digest))

    def _merge(self, row: ClusterImage, node_name: str, image: StoredImage) -> None:
        row.Nodes.append(node_name)
        if not image.IsAutomatic:
            row.UserNodes.append(node_name)
        if image.is_in_registry(row.Repository):
            row.Source = "registry"
        row.Size = max(row.Size, image.Size)
        row.Containers += image.Containers
        tags = (name.Tag for name in image.Names if name.Tag and not is_retention_tag(name.Tag))
        row.Tags = [*{*row.Tags, *tags}]
        specs = set(self._needs.find(image))
        row.Services = [*{*row.Services, *(spec.service for spec in specs if spec.is_current)}]
        row.Rollbacks = [*{*row.Rollbacks, *(spec.service for spec in specs)} - {*row.Services}]


def compile_filters(filters: Filters) -> Callable[[ClusterImage], bool]:
    """Return the predicate for the filters of a listing. Errors: InvalidFilter."""
    filters.check(_FILTERS)
    is_needed, is_users = filters.flag("needed"), filters.flag("user")
    sources, services = filters.get("source", _SOURCES), {*filters.get("service", ())}
    patterns = filters.get("reference", ())
    if unknown := sorted({*sources} - {*_SOURCES}):
        raise InvalidFilter(f"source={unknown[0]}")

    def matches(row: ClusterImage) -> bool:
        return (
            is_needed in (None, row.is_needed)
            and is_users in (None, bool(row.UserNodes))
            and row.Source in sources
            and not (services and services.isdisjoint([*row.Services, *row.Rollbacks]))
            and (not patterns or any(fnmatchcase(n, p) for n in _iter_names(row) for p in patterns))
        )

    return matches


def _group_names(image: StoredImage) -> dict[tuple[str, str, str], list[StoredName]]:
    """Group an image's names by row. A tag joins the digest that the same repository has."""
    digests = {(n.Repository, n.Namespace): n.Digest for n in image.Names if not n.Tag}
    groups: dict[tuple[str, str, str], list[StoredName]] = {}
    for name in image.Names:
        place = name.Repository, name.Namespace
        digest = digests.get(place, name.Digest) if name.Tag else name.Digest
        groups.setdefault((*place, digest), []).append(name)
    return groups or {("", "", image.ID): []}


def _finish(row: ClusterImage) -> ClusterImage:
    tags = sorted(row.Tags)
    return replace(
        row,
        Name=":".join([_get_familiar_name(row.Repository), *tags[:1]]),
        Tags=tags,
        Nodes=sorted(row.Nodes),
        UserNodes=sorted(row.UserNodes),
        Services=sorted(row.Services),
        Rollbacks=sorted(row.Rollbacks),
    )


def _iter_names(row: ClusterImage) -> Iterator[str]:
    for repository in (row.Repository, _get_familiar_name(row.Repository)):
        yield repository
        yield from (f"{repository}:{tag}" for tag in row.Tags)


def _get_familiar_name(repository: str) -> str:
    with suppress(InvalidReference):
        return parse_normalized(repository).familiar_name
    return repository
