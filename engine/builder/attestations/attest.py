"""Create the attestations of a build result: `--provenance` and `--sbom`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager

import msgspec

from engine.builder.attestations.core.manifest import (
    Attestation,
    encode_statement,
    parse_sboms,
    to_subject,
)
from engine.builder.attestations.core.provenance import build_provenance, get_predicate_type
from engine.builder.env import BuildEnv
from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.plan.export_options import parse_bool_attribute
from engine.builder.plan.sbom_scan import SBOM_OUTPUT_DIR
from engine.builder.plan.steps import CopyFiles, CopyPart, InlineFiles
from engine.builder.requests import BuildResult, BuiltImage
from engine.builder.snapshots.views import view_layers
from skep.api.errors import InvalidArgument
from skep.api.ids import new_id
from skep.process.tasks import run_to_completion
from skep.registry.core.manifest import Descriptor

_PROVENANCE_FILE = "provenance.json"
_STATEMENT_MODE = 0o600


def needs_attestations(
    result: BuildResult, attributes: Mapping[str, str], *, include_default: bool
) -> bool:
    """Return whether attestations should be attached to an exported image.

    The provenance that buildx requests by default is attached only if `include_default` is true.
    The exporter attribute `attestation-inline`, if set, takes precedence over that argument.
    """
    if is_explicitly_requested(result):
        return True
    inline = parse_bool_attribute(attributes, "attestation-inline")
    return result.attestations.provenance is not None and (
        include_default if inline is None else inline
    )


def is_explicitly_requested(result: BuildResult) -> bool:
    """Return whether the user requested attestations, as opposed to buildx's default."""
    provenance = result.attestations.provenance
    is_explicit = provenance is not None and not provenance.is_inline_only
    return is_explicit or bool(result.attestations.sbom_generator)


async def create_attestations(
    env: BuildEnv,
    result: BuildResult,
    image: BuiltImage,
    *,
    is_inline: bool,
    layers: Sequence[Descriptor] = (),
) -> list[Attestation]:
    """Create the requested attestations of an image; `layers` are its exported layers.

    `is_inline` is true if the attestations are exported together with the image.
    Errors:  InvalidArgument if the SBOM generator's output is invalid.
    """
    attestations = []
    if image.sbom_layers:
        async with view_layers(env, image.sbom_layers) as files:
            sbom_files = await env.files.read_directory(files, SBOM_OUTPUT_DIR)
        attestations += await asyncio.to_thread(parse_sboms, sbom_files)
    options = result.attestations.provenance
    if options and image.capture and (is_inline or not options.is_inline_only):
        now_ns = env.clock.now_ns()
        predicate = build_provenance(image.capture, image.target, options, now_ns, layers)
        provenance_type, content = get_predicate_type(options), msgspec.json.encode(predicate)
        attestations.append(Attestation(_PROVENANCE_FILE, provenance_type, content))
    return attestations


@asynccontextmanager
async def mount_with_attestations(
    env: BuildEnv, result: BuildResult, image: BuiltImage, attributes: Mapping[str, str]
) -> AsyncIterator[FileTree]:
    """Yield a mount of an image's files, with each attestation added as an in-toto JSON file.

    The attribute `attestation-prefix` is prepended to the statements' file names.
    Errors:  InvalidArgument, and the errors of `view_layers`.
    """
    prefix = attributes.get("attestation-prefix", "")
    if "/" in prefix or "\0" in prefix:
        raise InvalidArgument(
            f"invalid attestation-prefix {prefix[:200]!r}: must not contain / or NUL"
        )
    attestations = await create_attestations(env, result, image, is_inline=False)
    async with view_layers(env, image.layers) as files:
        if not attestations:
            yield files
            return
        checksums = await env.files.checksums(files)
    subjects = [to_subject(path, digest) for path, digest in checksums.items()]
    documents = InlineFiles(
        tuple(
            (
                prefix + attestation.name,
                msgspec.json.format(encode_statement(attestation, subjects), indent=2),
            )
            for attestation in attestations
        ),
        mode=_STATEMENT_MODE,
    )
    snapshot_id = new_id()
    try:
        root = await env.snapshotter.create_snapshot(
            snapshot_id, env.cache.disk_names(image.layers)
        )
        await _write_documents(env, documents, layer=NewLayer(root))
        yield FileTree(root)
    finally:
        await run_to_completion(env.snapshotter.discard(snapshot_id))


async def _write_documents(env: BuildEnv, documents: InlineFiles, layer: NewLayer) -> None:
    lease = await env.sources.write_inline_files(documents)
    try:
        copy = CopyFiles(parts=(CopyPart(source=documents),), destination="/")
        id_maps = env.settings.current.id_maps
        await env.files.copy([FileTree(lease.tree.root)], copy, layer, id_maps)
    finally:
        lease.release()
