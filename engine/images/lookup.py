"""Look up an image or index by reference, digest or id prefix."""

from __future__ import annotations

import re
from collections.abc import Callable

from engine.images.catalog import ImageCatalog
from engine.images.record import IndexRecord
from skep.api.errors import AmbiguousPrefix, NoSuchImage
from skep.api.references import Reference, parse_normalized

_HEX = re.compile(r"[0-9a-f]{1,64}")
_SHORT_ID_LENGTH = 12


def resolve_image_id(catalog: ImageCatalog, ref: str, may_abbreviate: Callable[[str], bool]) -> str:
    """Resolve a reference, digest or id prefix to an image id.

    An id prefix shorter than 12 digits matches only images for which `may_abbreviate` is true.
    Errors:  NoSuchImage, AmbiguousPrefix, InvalidArgument (malformed reference).
    """
    hex_id = ref.removeprefix("sha256:")
    digest = f"sha256:{hex_id}"
    if len(hex_id) == 64 and _HEX.fullmatch(hex_id):
        resolved = _find_by_digest(catalog, digest)
        if resolved is None:
            raise NoSuchImage(ref)
        return resolved
    if not ref.startswith("sha256:"):
        resolved = _find_by_reference(catalog, parse_normalized(ref))
        if resolved is not None:
            return resolved
    if not _HEX.fullmatch(hex_id):
        raise NoSuchImage(_format_reference(ref))
    matches = [image_id for image_id in catalog.images if image_id.startswith(digest)]
    if len(ref) < _SHORT_ID_LENGTH and ref == hex_id:
        matches = [*filter(may_abbreviate, matches)]
    if not matches:
        raise NoSuchImage(_format_reference(ref))
    if len(matches) > 1:
        raise AmbiguousPrefix(ref)
    return matches[0]


def find_index(catalog: ImageCatalog, ref: str) -> IndexRecord | None:
    """Look up an index by reference or digest; return None if `ref` is an image id."""
    if ref.startswith("sha256:") or (len(ref) == 64 and _HEX.fullmatch(ref)):
        return _find_index_by_digest(catalog, f"sha256:{ref.removeprefix('sha256:')}")
    names = catalog.find_references(parse_normalized(ref))
    return catalog.indexes.get(names[0]) if names else None


def _find_index_by_digest(catalog: ImageCatalog, digest: str) -> IndexRecord | None:
    indexes = (
        index for index in catalog.indexes.all().values() if index.descriptor.digest == digest
    )
    return max(indexes, key=lambda index: len(index.entries), default=None)


def _find_by_digest(catalog: ImageCatalog, digest: str) -> str | None:
    """Return the image id for a config, manifest or index digest; clients use all three."""
    if digest in catalog.images:
        return digest
    for image in catalog.images.values():
        if digest in (image.manifest_digest, image.descriptor and image.descriptor.digest):
            return image.id
    for index_record in catalog.indexes.all().values():
        for entry in index_record.entries:
            if entry.image and entry.listed.digest == digest:
                return entry.image
    index = _find_index_by_digest(catalog, digest)
    return index.image if index else None


def _find_by_reference(catalog: ImageCatalog, reference: Reference) -> str | None:
    if names := catalog.find_references(reference):
        return catalog.references[names[0]]
    # `NAME@ID` finds an image that has a name in that repository.
    references = catalog.references_by_image.get(reference.digest, ())
    repositories = {parse_normalized(name).name for name in references}
    return reference.digest if reference.name in repositories else None


def _format_reference(ref: str) -> str:
    """Return the reference as Docker's error shows it: with `:latest` if it has no tag."""
    if ref.startswith("sha256:"):
        return ref
    return parse_normalized(ref).with_default_tag().familiar
