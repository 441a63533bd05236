"""Save images as an archive for `load`: an OCI layout with Docker's manifest.json.

The same images give the same bytes: members are sorted, times are zero.
"""

from __future__ import annotations

import tarfile
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec
from msgspec.structs import replace

from api.errors import NoSuchImage
from api.references import Reference, parse_normalized
from engine.core.images.digest import blob_member, hex_of, is_canonical
from engine.core.images.index_document import attested_digest, describe, filter_index
from engine.core.images.manifest import OCI_INDEX, OCI_LAYER, Descriptor, Platform
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.layer_compression import layers_to_decompress
from engine.images.manifests import new_manifest, stored_manifest
from engine.images.record import ImageRecord, IndexRecord
from engine.images.register import LayerBlob
from engine.images.select_platform import choose_image, entries_for, is_id

_BLOCK = 512


@dataclass(frozen=True, slots=True)
class SavedIndex:
    """An index to save: its document, and the blobs that it leads to."""

    descriptor: Descriptor
    document: bytes
    blobs: Sequence[str]


@dataclass(slots=True)
class SavedImage:
    """An image to save, with the requested names, and the index that they name beside it."""

    image: ImageRecord
    names: list[Reference] = field(default_factory=list)
    index: SavedIndex | None = None

    @property
    def blobs(self) -> set[str]:
        """All blobs that the archive needs, but for the image's manifest, which may be made."""
        own = {*self.image.blobs} - {self.image.manifest_digest}
        return own | {*(self.index.blobs if self.index else ())}


@dataclass(frozen=True, slots=True)
class _Listing:
    """An image as the archive lists it.

    index.json names `document`, and manifest.json names `layers`. `stored` are the blobs that are
    copied unchanged.
    """

    choice: SavedImage
    descriptor: Descriptor
    document: bytes
    layers: Sequence[str]
    stored: set[str]


def save(
    env: ImagesEnv, refs: Sequence[str], platforms: Sequence[Platform] = ()
) -> AsyncIterator[bytes]:
    """Return the archive's bytes; all images are looked up before this returns.

    A name without tag means all tags of its repository. Blobs are kept while they are sent.
    Errors:  NoSuchImage, InvalidArgument, NotFound (an image for none of the platforms).
    """
    return _write(env, _choose(env, refs, platforms))


def _choose(
    env: ImagesEnv, refs: Sequence[str], platforms: Sequence[Platform]
) -> Sequence[SavedImage]:
    chosen: dict[tuple[str, bytes], SavedImage] = {}

    def add(image: ImageRecord, name: Reference | None) -> None:
        if platforms:
            image = choose_image(env, name.familiar if name else image.id, *platforms)
        listing = env.store.indexes.of(str(name)) if name else None
        index = saved_index(env, listing, platforms) if listing else None
        if index and listing:
            image = _as_listed(image, listing)
        key = image.id, index.document if index else b""
        choice = chosen.setdefault(key, SavedImage(image, index=index))
        if name is not None and name.tag and name not in choice.names:
            choice.names.append(name)

    for ref in refs:
        tags = _repository(env, ref)
        if tags:
            for name, image_id in tags:
                image = env.store.find(image_id)
                assert image is not None
                add(image, name)
            continue
        image = env.store.resolve(ref)
        by_id = is_id(image, ref)
        add(image, None if by_id else parse_normalized(ref).with_default_tag())
    if not chosen:
        raise NoSuchImage("")
    return list(chosen.values())


def saved_index(
    env: ImagesEnv, index: IndexRecord, platforms: Sequence[Platform] = ()
) -> SavedIndex | None:
    """Return what to save of an index: all, or the part for platforms; None for one image alone."""
    document = env.blobs.read(index.descriptor.digest)
    if not platforms:
        return SavedIndex(index.descriptor, document, index.blobs)
    chosen = entries_for(index, platforms)
    if len(chosen) < 2:
        return None
    images = {entry.descriptor.digest for entry in chosen}
    entries = [
        entry
        for entry in index.entries
        if entry.descriptor.digest in images or attested_digest(entry.descriptor) in images
    ]
    document = filter_index(document, {entry.descriptor.digest for entry in entries})
    blobs = [digest for entry in entries for digest in entry.blobs]
    return SavedIndex(describe(document, index.descriptor.mediaType), document, blobs)


def _as_listed(image: ImageRecord, index: IndexRecord) -> ImageRecord:
    """Return an image with the blobs by which an index lists it."""
    entry = next(entry for entry in index.entries if entry.image == image.id)
    return replace(image, manifest_digest=entry.descriptor.digest, layer_digests=entry.layers)


def _repository(env: ImagesEnv, ref: str) -> list[tuple[Reference, str]]:
    """Return the tags of a repository for a reference without a tag."""
    bare = ref.removeprefix("sha256:")
    if is_canonical(f"sha256:{bare}") or ref.startswith("sha256:"):
        return []
    wanted = parse_normalized(ref)
    if wanted.tag or wanted.digest:
        return []
    names = [(parse_normalized(name), of) for name, of in sorted(env.store.by_reference().items())]
    return [(name, of) for name, of in names if name.name == wanted.name and name.tag]


async def _write(env: ImagesEnv, choices: Sequence[SavedImage]) -> AsyncIterator[bytes]:
    async for chunk in write_archive(env, choices):
        yield chunk
    for choice in choices:
        publish_event(env, "save", choice.image)


async def write_archive(env: ImagesEnv, choices: Sequence[SavedImage]) -> AsyncIterator[bytes]:
    """Yield an archive of images, whose blobs are here; the images need not be in the store."""
    with env.store.holding([digest for choice in choices for digest in choice.blobs]):
        plain_forms: dict[str, Descriptor] = {}
        listings = [await _list_image(env, choice, plain_forms) for choice in choices]
        files = _documents(listings)
        stored = {blob_member(digest): digest for listing in listings for digest in listing.stored}
        plain = {blob_member(form.digest): digest for digest, form in plain_forms.items()}
        names = sorted({*files, *stored, *plain})
        yield _directory("blobs/")
        for folder in sorted({name.rpartition("/")[0] for name in names} - {""}):
            yield _directory(f"{folder}/")
        for name in names:
            if name in files:
                yield _member(name, files[name])
                continue
            if name in stored:
                size, chunks = env.blobs.size(stored[name]), env.blobs.chunks(stored[name])
            else:
                size, chunks = plain_forms[plain[name]].size, env.blobs.plain_chunks(plain[name])
            yield _header(name, size)
            async for chunk in chunks:
                yield chunk
            yield bytes(-size % _BLOCK)
        yield bytes(2 * _BLOCK)


async def _list_image(
    env: ImagesEnv, choice: SavedImage, plain_forms: dict[str, Descriptor]
) -> _Listing:
    """Plan an image's members; add the layers to decompress to `plain_forms`, by stored digest."""
    image = choice.image
    compressed = layers_to_decompress(env, map(LayerBlob, image.layer_digests, image.diff_ids))
    for digest in compressed.keys() - plain_forms.keys():
        # A tar header needs the size first. Decompressing twice needs no space on the disk.
        size = sum([len(chunk) async for chunk in env.blobs.plain_chunks(digest)])
        plain_forms[digest] = Descriptor(mediaType=OCI_LAYER, digest=compressed[digest], size=size)
    layers = [compressed.get(digest, digest) for digest in image.layer_digests]
    index = choice.index
    original = (index.descriptor, index.document) if index else stored_manifest(env, image)
    if original:
        # Signatures and attestations name its digest, so its layers are in the archive as well.
        return _Listing(choice, *original, layers, choice.blobs)
    made = new_manifest(env, image, {digest: plain_forms[digest] for digest in compressed})
    return _Listing(choice, *made, layers, choice.blobs - compressed.keys())


def _documents(listings: Sequence[_Listing]) -> dict[str, bytes]:
    """Return the members that describe the images, by name."""
    files = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}'}
    descriptors: list[dict[str, Any]] = []
    for listing in listings:
        files[blob_member(listing.descriptor.digest)] = listing.document
        descriptors += _named(msgspec.to_builtins(listing.descriptor), listing.choice.names)
    index = {"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": descriptors}
    files["index.json"] = _json(index)
    files["manifest.json"] = _json([_docker_item(listing) for listing in listings])
    repositories = _repositories(listings)
    if repositories:
        files["repositories"] = _json(repositories)
    return files


def _named(descriptor: dict[str, Any], names: Sequence[Reference]) -> list[dict[str, Any]]:
    """Return one descriptor for each name, or a single one without names."""
    return [
        {
            **descriptor,
            "annotations": {
                "io.containerd.image.name": str(name),
                "org.opencontainers.image.ref.name": name.tag,
            },
        }
        for name in names
    ] or [descriptor]


def _docker_item(listing: _Listing) -> dict[str, Any]:
    return {
        "Config": blob_member(listing.choice.image.id),
        "RepoTags": [name.familiar for name in listing.choice.names] or None,
        "Layers": [blob_member(digest) for digest in listing.layers],
    }


def _repositories(listings: Sequence[_Listing]) -> dict[str, dict[str, str]]:
    found: dict[str, dict[str, str]] = {}
    for listing in listings:
        for name in listing.choice.names:
            if listing.layers:
                found.setdefault(name.familiar_name, {})[name.tag] = hex_of(listing.layers[-1])
    return found


def _json(value: object) -> bytes:
    return msgspec.json.encode(value)


def _member(name: str, content: bytes) -> bytes:
    return _header(name, len(content)) + content + bytes(-len(content) % _BLOCK)


def _header(name: str, size: int) -> bytes:
    entry = tarfile.TarInfo(name)
    entry.size = size
    return entry.tobuf(tarfile.PAX_FORMAT)


def _directory(name: str) -> bytes:
    entry = tarfile.TarInfo(name)
    entry.type = tarfile.DIRTYPE
    entry.mode = 0o755
    return entry.tobuf(tarfile.PAX_FORMAT)
