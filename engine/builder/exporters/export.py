"""Hand the result of a build over: to the image store, or to the client's disk."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

from api.references import Reference
from engine.builder.attestations.attest import needs_attestations
from engine.builder.attestations.attest_image import Attester
from engine.builder.attestations.core.manifest import annotate_manifest
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.exporters.archive import described, export_archive
from engine.builder.exporters.export_cache import export_cache
from engine.builder.exporters.image import export_image
from engine.builder.exporters.index import export_index
from engine.builder.exporters.local import export_folder, export_tar
from engine.builder.plan.export_options import (
    check_exporter,
    index_annotations,
    manifest_annotations,
    parse_annotations,
    parse_bool_attribute,
    parse_epoch_s,
)
from engine.builder.progress.events import Vertex
from engine.builder.progress.journal import ProgressJournal
from engine.builder.progress.report import StatusLines, report_step, vertex_id
from engine.builder.requests import STAGE_IDS, BuildResult, Export
from engine.builder.sources.credentials import get_registry_auth
from engine.core.images.image_names import new_name
from engine.core.images.manifest import OCI_MANIFEST, Platform
from engine.images.push import ManifestHook, push
from engine.images.upload import PushTarget

_TITLES = {
    "moby": "image",
    "image": "image",
    "tar": "client tarball",
    "local": "client directory",
    "docker": "docker image format",
    "oci": "oci image format",
}


async def export(
    env: BuildEnv,
    built: BuildResult,
    exports: Sequence[Export],
    client: BuildClient,
    journal: ProgressJournal,
) -> dict[str, str]:
    """Return BuildKit's exporter response: `containerimage.config.digest` and the like.

    Errors:  InvalidArgument (names), Unsupported (an exporter that there is not), Internal (disk).
    """
    response: dict[str, str] = {}
    for each in exports:
        warnings = check_exporter(each.kind, each.attributes)
        with _step(env, journal, each, f"exporting to {_TITLES[each.kind]}") as lines:
            for text in warnings:
                lines.warn(text)
            response |= await _export(env, _with_epoch(built, each), each, client, lines)
    for index, entry in enumerate(built.cache_to):
        asked = Export(kind=entry.kind, index=index)
        with _step(env, journal, asked, f"exporting cache to {entry.kind}") as lines:
            response |= await export_cache(env, built, entry, client, lines)
    return response


async def _export(
    env: BuildEnv, built: BuildResult, asked: Export, client: BuildClient, lines: StatusLines
) -> dict[str, str]:
    if asked.kind in {"moby", "image"}:
        return await _to_store(env, built, asked, client, lines)
    if asked.kind in {"docker", "oci"}:
        return await export_archive(env, built, _names(asked), asked, client, lines.start)
    if any(image.target.epoch_s is not None for image in built.images):
        lines.warn("SOURCE_DATE_EPOCH does not change the times of exported files")
    if asked.kind == "tar":
        lines.start("sending tarball")
        await export_tar(env, built, asked, client)
    else:
        lines.start("copying files")
        await export_folder(env, built, asked, client)
    return {}


def _with_epoch(built: BuildResult, asked: Export) -> BuildResult:
    """Return the result with the exporter's `source-date-epoch`, which overrides the argument."""
    epoch_s = parse_epoch_s(asked.attributes.get("source-date-epoch", ""), "source-date-epoch")
    if epoch_s is None or asked.kind in {"local", "tar"}:
        return built
    images = [replace(each, target=replace(each.target, epoch_s=epoch_s)) for each in built.images]
    return replace(built, images=tuple(images))


async def _to_store(
    env: BuildEnv, built: BuildResult, asked: Export, client: BuildClient, lines: StatusLines
) -> dict[str, str]:
    """Make images of the result; push them if that is asked for."""
    names, attributes = _names(asked), asked.attributes
    is_pushed = bool(parse_bool_attribute(attributes, "push"))
    attested = needs_attestations(built, attributes, include_default=is_pushed)
    annotated = any(each.level in {"manifest", "index"} for each in parse_annotations(attributes))
    if not names:
        _warn_unnamed(lines, is_pushed=is_pushed, attested=attested, annotated=annotated)
        attested = annotated = False
    # The store keeps attestations and annotations in an index; a push can add them on its way.
    needs_index = len(built.images) > 1 or (
        bool(names and index_annotations(attributes)) if is_pushed else attested or annotated
    )
    if parse_bool_attribute(attributes, "oci-mediatypes") is False and (
        needs_index or attested or annotated
    ):
        lines.warn("oci-mediatypes=false has no effect on indexes, attestations and annotations")
    stages = [await export_image(env, stage, (), lambda _: None) for stage in built.stages]
    accompany = None
    if needs_index:
        index = await export_index(env, built, names, lines.start, attributes, attested=attested)
        response = described(index.image, index.descriptor, names)
    else:
        image = await export_image(env, built.images[0], names, lines.start)
        response = {"containerimage.config.digest": image.id, "containerimage.digest": image.id}
        if names:
            response["image.name"] = ",".join(map(str, names))
        attest = Attester(env, built, built.images[0], names).push if attested else None
        accompany = _rewrite_manifest(attributes, built.images[0].target.platform, attest)
    for name in names if is_pushed else ():
        lines.start(f"pushing {name}")
        auth = await get_registry_auth(client, name)
        [pushed] = await push(env.images, str(name), "", None, auth, accompany=accompany)
        response["containerimage.digest"] = pushed.digest
    return response | ({STAGE_IDS: ",".join(each.id for each in stages)} if stages else {})


def _warn_unnamed(lines: StatusLines, *, is_pushed: bool, attested: bool, annotated: bool) -> None:
    if is_pushed:
        lines.warn("nothing is pushed: the image has no name")
    for what, is_lost in (("attestations", attested), ("annotations", annotated)):
        if is_lost:
            lines.warn(f"{what} are lost: only images with a name keep them")


def _rewrite_manifest(
    attributes: Mapping[str, str], platform: Platform, attest: ManifestHook | None
) -> ManifestHook | None:
    """Return the push hook that applies annotations and `oci-mediatypes`, then calls `attest`."""
    annotations = manifest_annotations(attributes, platform)
    if not (annotations or parse_bool_attribute(attributes, "oci-mediatypes")):
        return attest

    async def rewrite(target: PushTarget, document: bytes, _: str) -> tuple[bytes, str]:
        document = annotate_manifest(document, annotations)
        return await attest(target, document, OCI_MANIFEST) if attest else (document, OCI_MANIFEST)

    return rewrite


@contextmanager
def _step(
    env: BuildEnv, journal: ProgressJournal, asked: Export, name: str
) -> Iterator[StatusLines]:
    """Tell of an export as a step of the build, with lines below it."""
    now_ns = env.clock.now_ns
    step = vertex_id(f"{name} {asked.index}")
    lines = StatusLines(journal, now_ns, step)
    with report_step(journal, now_ns, Vertex(id=step, name=name)):
        yield lines
        lines.finish()


def _names(asked: Export) -> list[Reference]:
    """Return the names for an image, in full. Errors: InvalidArgument."""
    texts = asked.attributes.get("name", "").split(",")
    return list(dict.fromkeys(new_name(text, "") for text in texts if text))
