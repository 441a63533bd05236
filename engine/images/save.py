"""Save images as a tar (`docker save`): an OCI layout that also has Docker's manifest.json.

The output is reproducible: members are sorted, and their timestamps are zero.
"""

from __future__ import annotations

import tarfile
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec

from engine.images.core.index_document import create_descriptor, replace_entries
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.layer_compression import select_layers_to_decompress
from engine.images.manifests import generate_manifest, read_stored_manifest
from engine.images.record import ImageRecord, IndexRecord
from engine.images.register import LayerBlob
from engine.images.select_platform import (
    choose_image,
    is_id_or_digest,
    match_entries,
    select_entries,
    with_index_blobs,
)
from skep.api.errors import NoSuchImage
from skep.api.references import Reference, parse_normalized
from skep.registry.core.digest import hex_of, is_canonical, layout_blob_path
from skep.registry.core.manifest import OCI_INDEX, OCI_LAYER, Descriptor, OciPlatform

_TAR_BLOCK_BYTES = 512


@dataclass(frozen=True, slots=True)
class SavedIndex:
    """An index to save: its document, and the blobs that it references."""

    descriptor: Descriptor
    document: bytes
    blobs: Sequence[str]


@dataclass(slots=True)
class SavedImage:
    """An image to save, with its requested tags and their index, if any."""

    image: ImageRecord
    names: list[Reference] = field(default_factory=list)
    index: SavedIndex | None = None

    @property
    def blobs(self) -> set[str]:
        """All blobs that the archive needs, except the image's manifest, which may be generated."""
        manifests = {self.image.manifest_digest, *self.image.registry_manifests}
        image_blobs = {*self.image.blobs} - manifests
        return image_blobs | {*(self.index.blobs if self.index else ())}


@dataclass(frozen=True, slots=True)
class _ArchiveEntry:
    """An image's entry in the archive.

    `document` is the manifest or index that index.json refers to. `layers` are the digests that
    manifest.json lists. `stored_blobs` are copied from the store unchanged.
    """

    saved: SavedImage
    descriptor: Descriptor
    document: bytes
    layers: Sequence[str]
    stored_blobs: set[str]


def save(
    env: ImagesEnv, refs: Sequence[str], platforms: Sequence[OciPlatform] = ()
) -> AsyncIterator[bytes]:
    """Return the archive's bytes; all images are looked up before this returns.

    A name without a tag selects all tags of its repository. Blobs are protected from garbage
    collection while they are streamed.
    Errors:  NoSuchImage, InvalidArgument, NotFound (an image matches none of the platforms).
    """
    return _write_and_publish_events(env, _select_images(env, refs, platforms))


def _select_images(
    env: ImagesEnv, refs: Sequence[str], platforms: Sequence[OciPlatform]
) -> Sequence[SavedImage]:
    images: dict[tuple[str, bytes], SavedImage] = {}

    def add(ref: str, name: Reference | None) -> None:
        index_record = env.store.find_index(ref)
        image = with_index_blobs(choose_image(env, ref, *platforms), index_record)
        index = select_index(env, index_record, platforms) if index_record else None
        key = image.id, index.document if index else b""
        saved = images.setdefault(key, SavedImage(image, index=index))
        if name is not None and not name.digest and name not in saved.names:
            saved.names.append(name)

    for ref in refs:
        tags = _list_repository_tags(env, ref)
        if tags:
            for name in tags:
                add(name.familiar, name)
            continue
        image = env.store.resolve(ref)
        by_id = is_id_or_digest(image, ref)
        add(ref, None if by_id else parse_normalized(ref).with_default_tag())
    if not images:
        raise NoSuchImage("")
    return list(images.values())


def select_index(
    env: ImagesEnv, index: IndexRecord, platforms: Sequence[OciPlatform] = ()
) -> SavedIndex | None:
    """Return an index filtered to `platforms`, if given; None if fewer than two images match."""
    document = env.blobs.read(index.descriptor.digest)
    if not platforms and not any(entry.original for entry in index.entries):
        return SavedIndex(index.descriptor, document, index.blobs)
    image_ids = (
        [entry.image for entry in match_entries(index, platforms)] if platforms else index.images
    )
    if len(image_ids) < 2:
        return None
    entries = select_entries(index, image_ids)
    if index.is_partial or entries != index.entries:
        document = replace_entries(document, [entry.descriptor for entry in entries])
    blobs = [digest for entry in entries for digest in entry.blobs]
    return SavedIndex(create_descriptor(document, index.descriptor.mediaType), document, blobs)


def _list_repository_tags(env: ImagesEnv, ref: str) -> list[Reference]:
    """Return all tags of the repository if `ref` is a bare repository name, or [] otherwise."""
    hex_id = ref.removeprefix("sha256:")
    if is_canonical(f"sha256:{hex_id}") or ref.startswith("sha256:"):
        return []
    repository = parse_normalized(ref)
    if repository.tag or repository.digest:
        return []
    names = map(parse_normalized, sorted(env.store.by_reference()))
    return [name for name in names if name.name == repository.name and name.tag]


async def _write_and_publish_events(
    env: ImagesEnv, saved_images: Sequence[SavedImage]
) -> AsyncIterator[bytes]:
    async for chunk in write_archive(env, saved_images):
        yield chunk
    for saved in saved_images:
        publish_event(env, "save", saved.image)


async def write_archive(env: ImagesEnv, saved_images: Sequence[SavedImage]) -> AsyncIterator[bytes]:
    """Stream an archive of images. They need not be registered if their blobs are stored."""
    with env.store.holding([digest for saved in saved_images for digest in saved.blobs]):
        decompressed: dict[str, Descriptor] = {}
        entries = [await _plan_entry(env, saved, decompressed) for saved in saved_images]
        files = _build_metadata_files(entries)
        stored_blobs = {
            layout_blob_path(digest): digest for entry in entries for digest in entry.stored_blobs
        }
        to_decompress = {
            layout_blob_path(descriptor.digest): digest
            for digest, descriptor in decompressed.items()
        }
        names = sorted({*files, *stored_blobs, *to_decompress})
        yield _directory_header("blobs/")
        for directory in sorted({name.rpartition("/")[0] for name in names} - {""}):
            yield _directory_header(f"{directory}/")
        for name in names:
            if name in files:
                yield _encode_file_member(name, files[name])
                continue
            if name in stored_blobs:
                size = env.blobs.size(stored_blobs[name])
                chunks = env.blobs.chunks(stored_blobs[name])
            else:
                size = decompressed[to_decompress[name]].size
                chunks = env.blobs.uncompressed_chunks(to_decompress[name])
            yield _tar_header(name, size)
            async for chunk in chunks:
                yield chunk
            yield bytes(-size % _TAR_BLOCK_BYTES)
        yield bytes(2 * _TAR_BLOCK_BYTES)


async def _plan_entry(
    env: ImagesEnv, saved: SavedImage, decompressed: dict[str, Descriptor]
) -> _ArchiveEntry:
    """Plan the archive entry of an image.

    For each layer that must be decompressed, this adds its new descriptor to `decompressed`,
    under the digest of the stored blob.
    """
    image = saved.image
    diff_ids_by_digest = select_layers_to_decompress(
        env, map(LayerBlob, image.layer_digests, image.diff_ids)
    )
    for digest in diff_ids_by_digest.keys() - decompressed.keys():
        # The tar header needs the size in advance. Decompressing twice avoids a temporary file.
        size = sum([len(chunk) async for chunk in env.blobs.uncompressed_chunks(digest)])
        decompressed[digest] = Descriptor(
            mediaType=OCI_LAYER, digest=diff_ids_by_digest[digest], size=size
        )
    layers = [diff_ids_by_digest.get(digest, digest) for digest in image.layer_digests]
    index = saved.index
    original = (index.descriptor, index.document) if index else read_stored_manifest(env, image)
    if original:
        # Keep the original manifest and its blobs: signatures and attestations refer to its digest.
        return _ArchiveEntry(saved, *original, layers, saved.blobs)
    generated = generate_manifest(
        env, image, {digest: decompressed[digest] for digest in diff_ids_by_digest}
    )
    return _ArchiveEntry(saved, *generated, layers, saved.blobs - diff_ids_by_digest.keys())


def _build_metadata_files(entries: Sequence[_ArchiveEntry]) -> dict[str, bytes]:
    """Return the contents of the archive's manifests and other metadata files, by path."""
    files = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}'}
    descriptors: list[dict[str, Any]] = []
    for entry in entries:
        files[layout_blob_path(entry.descriptor.digest)] = entry.document
        descriptors += _annotate_names(msgspec.to_builtins(entry.descriptor), entry.saved.names)
    index = {"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": descriptors}
    files["index.json"] = msgspec.json.encode(index)
    files["manifest.json"] = msgspec.json.encode(
        [_build_docker_manifest_item(entry) for entry in entries]
    )
    repositories = _build_repositories_file(entries)
    if repositories:
        files["repositories"] = msgspec.json.encode(repositories)
    return files


def _annotate_names(descriptor: dict[str, Any], names: Sequence[Reference]) -> list[dict[str, Any]]:
    """Return one annotated copy of the descriptor per name, or the original if it has no name."""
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


def _build_docker_manifest_item(entry: _ArchiveEntry) -> dict[str, Any]:
    return {
        "Config": layout_blob_path(entry.saved.image.id),
        "RepoTags": [name.familiar for name in entry.saved.names] or None,
        "Layers": [layout_blob_path(digest) for digest in entry.layers],
    }


def _build_repositories_file(entries: Sequence[_ArchiveEntry]) -> dict[str, dict[str, str]]:
    repositories: dict[str, dict[str, str]] = {}
    for entry in entries:
        for name in entry.saved.names:
            if entry.layers:
                repositories.setdefault(name.familiar_name, {})[name.tag] = hex_of(entry.layers[-1])
    return repositories


def _encode_file_member(name: str, content: bytes) -> bytes:
    return _tar_header(name, len(content)) + content + bytes(-len(content) % _TAR_BLOCK_BYTES)


def _tar_header(name: str, size: int) -> bytes:
    header = tarfile.TarInfo(name)
    header.size = size
    return header.tobuf(tarfile.PAX_FORMAT)


def _directory_header(name: str) -> bytes:
    header = tarfile.TarInfo(name)
    header.type = tarfile.DIRTYPE
    header.mode = 0o755
    return header.tobuf(tarfile.PAX_FORMAT)
