"""Attest what was built: its provenance, and the lists of packages that a generator made."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager

import msgspec

from api.errors import InvalidArgument
from api.ids import new_id
from engine.builder.attestations.core.provenance import build_provenance, predicate_type
from engine.builder.attestations.core.statement import Attestation, read_lists, statement, subject
from engine.builder.env import BuildEnv
from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.plan.export_options import parse_bool_attribute
from engine.builder.plan.sbom_scan import SBOM_OUTPUT_DIR
from engine.builder.plan.steps import CopyFiles, CopyPart, InlineFiles
from engine.builder.requests import BuildResult, BuiltImage
from engine.builder.snapshots.views import view_layers
from engine.core.images.manifest import Descriptor
from process.tasks import run_to_completion

_PROVENANCE = "provenance.json"
_MODE = 0o600


def needs_attestations(
    built: BuildResult, attributes: Mapping[str, str], *, by_itself: bool
) -> bool:
    """Return whether an exported image shall have attestations with it.

    `by_itself`: also those that buildx asks for without a word of the user; the exporter's
    attribute `attestation-inline` decides otherwise.
    """
    if is_asked_for(built):
        return True
    wish = parse_bool_attribute(attributes, "attestation-inline")
    return built.attestations.provenance is not None and (by_itself if wish is None else wish)


def is_asked_for(built: BuildResult) -> bool:
    """Return whether a user wants attestations, and not buildx alone."""
    provenance = built.attestations.provenance
    is_wish = provenance is not None and not provenance.is_inline_only
    return is_wish or bool(built.attestations.sbom_generator)


async def attestations_of(
    env: BuildEnv,
    built: BuildResult,
    image: BuiltImage,
    *,
    is_inline: bool,
    layers: Sequence[Descriptor] = (),
) -> list[Attestation]:
    """Return what the client wants attested of an image; `layers` are those that travel.

    `is_inline`: the image goes along. Errors: InvalidArgument (what the generator wrote).
    """
    found = []
    if image.sbom_layers:
        async with view_layers(env, image.sbom_layers) as files:
            lists = await env.files.read_directory(files, SBOM_OUTPUT_DIR)
        found += await asyncio.to_thread(read_lists, lists)
    options = built.attestations.provenance
    if options and image.capture and (is_inline or not options.is_inline_only):
        now_ns = env.clock.now_ns()
        told = build_provenance(image.capture, image.target, options, now_ns, layers)
        kind, content = predicate_type(options), msgspec.json.encode(told)
        found.append(Attestation(_PROVENANCE, kind, content))
    return found


@asynccontextmanager
async def mount_with_attestations(
    env: BuildEnv, built: BuildResult, image: BuiltImage, attributes: Mapping[str, str]
) -> AsyncIterator[FileTree]:
    """Lend an image's files, beside them a statement about all of them for each attestation.

    `attributes`: `attestation-prefix` is what the statements' names begin with.
    Errors:  InvalidArgument, and those of `view_layers`.
    """
    prefix = attributes.get("attestation-prefix", "")
    if "/" in prefix or "\0" in prefix:
        raise InvalidArgument(f"invalid attestation-prefix {prefix[:200]!r}: it is part of a name")
    found = await attestations_of(env, built, image, is_inline=False)
    async with view_layers(env, image.layers) as files:
        if not found:
            yield files
            return
        checksums = await env.files.checksums(files)
    subjects = [subject(path, digest) for path, digest in checksums.items()]
    documents = InlineFiles(
        tuple(
            (prefix + each.name, msgspec.json.format(statement(each, subjects), indent=2))
            for each in found
        ),
        mode=_MODE,
    )
    tree_id = new_id()
    try:
        root = await env.snapshotter.create_snapshot(tree_id, env.cache.disk_names(image.layers))
        await _write(env, documents, root_layer=NewLayer(root))
        yield FileTree(root)
    finally:
        await run_to_completion(env.snapshotter.discard(tree_id))


async def _write(env: BuildEnv, documents: InlineFiles, root_layer: NewLayer) -> None:
    lent = await env.sources.inline(documents)
    try:
        copy = CopyFiles(parts=(CopyPart(source=documents),), destination="/")
        ids = env.settings.current.id_maps
        await env.files.copy([FileTree(lent.tree.root)], copy, root_layer, ids)
    finally:
        lent.release()
