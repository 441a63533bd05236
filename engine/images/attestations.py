"""List the in-toto statements that an index attaches to an image."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence

import msgspec
from msgspec import UNSET

from engine.images.core.index_document import MAX_ATTESTATION_BYTES, attested_digest
from engine.images.env import ImagesEnv
from engine.images.select_platform import choose_image, resolve_index
from skep.api.errors import Internal
from skep.api.types.images import AttestationStatement
from skep.registry.core.manifest import Descriptor, Manifest, OciPlatform, parse_manifest

_PREDICATE_TYPE = "in-toto.io/predicate-type"


async def list_attestations(
    env: ImagesEnv,
    ref: str,
    platform: OciPlatform | None = None,
    predicate_types: Collection[str] = (),
    *,
    with_statements: bool = False,
) -> list[AttestationStatement]:
    """Return the stored statements for a platform's image, optionally filtered by predicate type.

    Errors:  NoSuchImage, NotFound (platform), Internal (statements too large, or not JSON).
    """
    image, index = choose_image(env, ref, *filter(None, [platform])), resolve_index(env, ref)
    if index is None or (subject := index.find_entry(image.id)) is None:
        return []
    digests = dict.fromkeys(
        entry.descriptor.digest
        for entry in index.entries
        if attested_digest(entry.descriptor) == subject.listed.digest
    )

    def read() -> list[AttestationStatement]:
        layers = _list_layers(env, [*digests], predicate_types)
        if with_statements:
            _check_size(env, [layer.digest for layer in layers])
        return [
            AttestationStatement(
                Descriptor=layer,
                PredicateType=layer.annotations[_PREDICATE_TYPE],
                Statement=_read_statement(env, layer.digest) if with_statements else UNSET,
            )
            for layer in layers
        ]

    with env.store.holding(index.blobs):
        return await asyncio.to_thread(read)


def _list_layers(
    env: ImagesEnv, manifest_digests: Sequence[str], predicate_types: Collection[str]
) -> list[Descriptor]:
    _check_size(env, manifest_digests)
    return [
        layer
        for digest in manifest_digests
        if isinstance(manifest := parse_manifest(env.blobs.read(digest)), Manifest)
        for layer in manifest.layers
        if (predicate_type := layer.annotations.get(_PREDICATE_TYPE))
        and (not predicate_types or predicate_type in predicate_types)
    ]


def _check_size(env: ImagesEnv, digests: Sequence[str]) -> None:
    if sum(map(env.blobs.size, digests)) > MAX_ATTESTATION_BYTES:
        raise Internal(
            f"the attestations are larger than {MAX_ATTESTATION_BYTES >> 20} MiB: "
            "request a single type, or use `docker save`"
        )


def _read_statement(env: ImagesEnv, digest: str) -> msgspec.Raw:
    try:
        return msgspec.json.decode(env.blobs.read(digest), type=msgspec.Raw)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise Internal(f"the attestation {digest} is not JSON: {error}") from error
