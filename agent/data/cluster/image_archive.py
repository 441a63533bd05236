"""Write one platform of a local image as a tar stream, and verify or import such an archive.

image.json          the index, the manifest and the configuration, as peers exchange them
blobs/sha256/HEX    each layer as the node stores it, so that restic finds the shared ones
"""

from __future__ import annotations

import hashlib
import os
import tarfile
from collections.abc import AsyncIterator
from typing import IO, Final, TypeVar

import msgspec
from msgspec.structs import replace

from agent.data.restic.process import Write
from agent.images.documents import export_documents, verify_documents
from agent.images.wire import ImageDocuments
from engine.images.core.platform import parse_platform
from engine.images.core.push_plan import encode_manifest
from engine.images.env import ImagesEnv
from engine.images.pull import PullRequest, pull_resolved
from engine.images.retention import get_retention_name
from engine.images.transfers import ReportBytes
from skep.api.errors import InvalidArgument
from skep.api.types.data.cluster_backups import BackupImage
from skep.process.tasks import finish_in_thread
from skep.registry.core.digest import algorithm_of, digest_of, hex_of, layout_blob_path
from skep.registry.core.manifest import Descriptor, ImageIndex, Manifest, parse_manifest

T = TypeVar("T", Manifest, ImageIndex)

_DOCUMENTS_FILE: Final = "image.json"
_MAX_DOCUMENTS_BYTES: Final = 64 << 20
_CHUNK_BYTES: Final = 1 << 20


async def write_image(env: ImagesEnv, image: BackupImage, write: Write) -> None:
    """Write a stored image's archive. Errors: NotFound; InvalidArgument for a damaged layer."""
    documents = export_documents(env, image.Grant.reference, image.Platform)
    digests = [*dict.fromkeys(layer.digest for layer in _list_layers(documents))]
    with env.store.holding(digests):
        encoded = msgspec.json.encode(documents)
        await write(_build_header(_DOCUMENTS_FILE, len(encoded)) + encoded + _pad(len(encoded)))
        for digest in digests:
            size, hasher = env.blobs.size(digest), hashlib.new(algorithm_of(digest))
            await write(_build_header(layout_blob_path(digest), size))
            async for chunk in env.blobs.chunks(digest):
                await finish_in_thread(hasher.update, chunk)
                await write(chunk)
            if hasher.hexdigest() != hex_of(digest):
                raise InvalidArgument(f"its layer {digest} is damaged")
            await write(_pad(size))
        await write(bytes(2 * tarfile.BLOCKSIZE))


class ImageArchive:
    """An archive whose documents and layers have the digests that the image's pin demands.

    The constructor reads the whole file, and blocks. Errors: InvalidArgument, OSError.
    """

    def __init__(self, digest: str, file: IO[bytes]) -> None:
        self._file = file
        try:
            with tarfile.open(fileobj=file, mode="r:") as tar:
                self._members = {member.name: member for member in tar if member.isreg()}
            size = min(self._get_member(_DOCUMENTS_FILE).size, _MAX_DOCUMENTS_BYTES)
            encoded = self._read(self._get_member(_DOCUMENTS_FILE).offset_data, size)
            self._documents = msgspec.json.decode(encoded, type=ImageDocuments)
        except (tarfile.TarError, msgspec.MsgspecError) as error:
            raise InvalidArgument("its archive is damaged") from error
        _check_documents(self._documents, digest)
        for layer in _list_layers(self._documents):
            hasher = hashlib.new(algorithm_of(layer.digest))
            for offset, size in self._list_chunks(layer.digest):
                hasher.update(self._read(offset, size))
            if hasher.hexdigest() != hex_of(layer.digest):
                raise InvalidArgument(f"its layer {layer.digest} is damaged")

    async def import_into(self, env: ImagesEnv, image: BackupImage) -> str:
        """Store the image under its retention tag, and return its ID.

        Unpacking compares the layers with the configuration, which is all that an ID pins.
        Errors:  InvalidArgument, NotFound, NoSpaceLeft, OSError.
        """
        documents, reference = self._documents, image.Grant.reference
        platform = parse_platform(image.Platform, env.platform)
        resolved = await verify_documents(env, reference, platform, documents)

        async def read_chunks(digest: str) -> AsyncIterator[bytes]:
            for offset, size in self._list_chunks(digest):
                yield await finish_in_thread(self._read, offset, size)

        async def download(blob: Descriptor, _source: str, _report: ReportBytes) -> None:
            await env.blobs.ingest(read_chunks(blob.digest), blob.digest, blob.size)

        request = PullRequest(
            "",
            platform,
            None,
            download=download,
            layers=documents.stored_layers,
            local_name=get_retention_name(reference),
            is_private=documents.is_private,
            expects_policy=True,
        )
        record, _ = await pull_resolved(env, reference, resolved, request)
        return record.id

    def _get_member(self, name: str) -> tarfile.TarInfo:
        if (member := self._members.get(name)) is None:
            raise InvalidArgument(f"its archive lacks {name}")
        return member

    def _list_chunks(self, digest: str) -> list[tuple[int, int]]:
        member = self._get_member(layout_blob_path(digest))
        start, end = member.offset_data, member.offset_data + member.size
        return [(at, min(_CHUNK_BYTES, end - at)) for at in range(start, end, _CHUNK_BYTES)]

    def _read(self, offset: int, size: int) -> bytes:
        return os.pread(self._file.fileno(), size, offset)  # layers are read concurrently


def _check_documents(documents: ImageDocuments, digest: str) -> None:
    config_digest = _parse(documents.manifest, Manifest).config.digest
    if documents.index:
        entries = _parse(documents.index, ImageIndex).manifests
        is_listed = any(_has_digest(documents.manifest, entry.digest) for entry in entries)
        is_pinned = is_listed and _has_digest(documents.index, digest)
    else:
        is_pinned = config_digest == digest or _has_digest(documents.manifest, digest)
    if not is_pinned or not _has_digest(documents.config, config_digest):
        raise InvalidArgument("it has another digest")


def _list_layers(documents: ImageDocuments) -> list[Descriptor]:
    manifest = _parse(documents.manifest, Manifest)
    if documents.stored_layers:  # as part of a manifest, their digests and sizes are validated
        document = encode_manifest(replace(manifest, layers=documents.stored_layers))
        manifest = _parse(document, Manifest)
    return manifest.layers


def _parse(document: bytes, kind: type[T]) -> T:
    if not isinstance(parsed := parse_manifest(document), kind):
        raise InvalidArgument("its manifest is of the wrong kind")
    return parsed


def _has_digest(document: bytes, digest: str) -> bool:
    return digest_of(document, algorithm_of(digest)) == digest


def _build_header(name: str, size: int) -> bytes:
    member = tarfile.TarInfo(name)
    member.size = size
    return member.tobuf()


def _pad(size: int) -> bytes:
    return bytes(-size % tarfile.BLOCKSIZE)
