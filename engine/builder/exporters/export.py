"""Run a build's exporters (`--output`, `--load`, `--push`), then its cache exporters."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

from engine.builder.attestations.attest import needs_attestations
from engine.builder.attestations.attest_image import Attester
from engine.builder.attestations.core.manifest import annotate_manifest
from engine.builder.client import BuildClient, get_registry_auth
from engine.builder.env import BuildEnv
from engine.builder.exporters.archive import export_archive, to_exporter_response
from engine.builder.exporters.export_cache import export_cache
from engine.builder.exporters.image import export_image
from engine.builder.exporters.index import export_index
from engine.builder.exporters.local import export_directory, export_tar
from engine.builder.plan.export_options import (
    check_exporter,
    get_index_annotations,
    get_manifest_annotations,
    parse_annotations,
    parse_bool_attribute,
    parse_epoch_s,
)
from engine.builder.progress.events import Vertex
from engine.builder.progress.journal import (
    ProgressJournal,
    StatusLines,
    compute_vertex_id,
    report_step,
)
from engine.builder.requests import STAGE_IDS, BuildResult, Export
from engine.images.core.image_names import parse_new_tag
from engine.images.push import ManifestHook, push
from engine.images.upload import PushTarget
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.references import Reference
from skep.registry.core.manifest import OCI_MANIFEST, OciPlatform

_STORE_EXPORTERS = frozenset({"moby", "image"})
_DISPLAY_NAMES = {
    "moby": "image",
    "image": "image",
    "tar": "client tarball",
    "local": "client directory",
    "docker": "docker image format",
    "oci": "oci image format",
}


async def export(
    env: BuildEnv,
    result: BuildResult,
    exports: Sequence[Export],
    client: BuildClient,
    journal: ProgressJournal,
) -> dict[str, str]:
    """Run the exporters, then the cache exporters; return BuildKit's exporter response.

    Errors:  InvalidArgument (names), Unsupported (an unknown exporter), Internal (disk).
    """
    authorize_exports(env, exports)
    response: dict[str, str] = {}
    for exporter in exports:
        warnings = check_exporter(exporter.kind, exporter.attributes)
        with _report_export(
            env, journal, exporter, f"exporting to {_DISPLAY_NAMES[exporter.kind]}"
        ) as status_lines:
            for warning in warnings:
                status_lines.warn(warning)
            response |= await _run_exporter(
                env, _apply_epoch(result, exporter), exporter, client, status_lines
            )
    for index, entry in enumerate(result.cache_to):
        cache_exporter = Export(kind=entry.kind, index=index)
        with _report_export(
            env, journal, cache_exporter, f"exporting cache to {entry.kind}"
        ) as status_lines:
            response |= await export_cache(env, result, entry, client, status_lines)
    return response


def authorize_exports(env: BuildEnv, exports: Sequence[Export]) -> None:
    """Authorize the image names, and the push if one is requested. Errors: PermissionDenied."""
    if env.access is UNRESTRICTED:
        return
    for exporter in exports:
        if exporter.kind in _STORE_EXPORTERS:  # other exporters only send data to the client
            env.images.check_names(_parse_image_names(exporter))
            if parse_bool_attribute(exporter.attributes, "push"):
                env.access.check_push()


async def _run_exporter(
    env: BuildEnv,
    result: BuildResult,
    exporter: Export,
    client: BuildClient,
    status_lines: StatusLines,
) -> dict[str, str]:
    if exporter.kind in _STORE_EXPORTERS:
        return await _export_to_store(env, result, exporter, client, status_lines)
    if exporter.kind in {"docker", "oci"}:
        return await export_archive(
            env, result, _parse_image_names(exporter), exporter, client, status_lines.start
        )
    if any(image.target.epoch_s is not None for image in result.images):
        status_lines.warn("SOURCE_DATE_EPOCH does not change the times of exported files")
    if exporter.kind == "tar":
        status_lines.start("sending tarball")
        await export_tar(env, result, exporter, client)
    else:
        status_lines.start("copying files")
        await export_directory(env, result, exporter, client)
    return {}


def _apply_epoch(result: BuildResult, exporter: Export) -> BuildResult:
    """Apply the exporter's `source-date-epoch`, which overrides the SOURCE_DATE_EPOCH build arg."""
    epoch_s = parse_epoch_s(exporter.attributes.get("source-date-epoch", ""), "source-date-epoch")
    if epoch_s is None or exporter.kind in {"local", "tar"}:
        return result
    images = [
        replace(image, target=replace(image.target, epoch_s=epoch_s)) for image in result.images
    ]
    return replace(result, images=tuple(images))


async def _export_to_store(
    env: BuildEnv,
    result: BuildResult,
    exporter: Export,
    client: BuildClient,
    status_lines: StatusLines,
) -> dict[str, str]:
    """Register the result in the image store, and push it if requested."""
    names, attributes = _parse_image_names(exporter), exporter.attributes
    should_push = bool(parse_bool_attribute(attributes, "push"))
    with_attestations = needs_attestations(result, attributes, include_default=should_push)
    with_annotations = any(
        annotation.level in {"manifest", "index"} for annotation in parse_annotations(attributes)
    )
    if not names:
        _warn_unnamed_image(
            status_lines,
            should_push=should_push,
            with_attestations=with_attestations,
            with_annotations=with_annotations,
        )
        with_attestations = with_annotations = False
    # The store keeps attestations and annotations in an index; a push adds them on the fly.
    needs_index = len(result.images) > 1 or (
        bool(names and get_index_annotations(attributes))
        if should_push
        else with_attestations or with_annotations
    )
    if parse_bool_attribute(attributes, "oci-mediatypes") is False and (
        needs_index or with_attestations or with_annotations
    ):
        status_lines.warn(
            "oci-mediatypes=false has no effect on indexes, attestations and annotations"
        )
    stages = [await export_image(env, stage, (), lambda _: None) for stage in result.stages]
    manifest_hook = None
    if needs_index:
        index = await export_index(
            env, result, names, status_lines.start, attributes, with_attestations=with_attestations
        )
        response = to_exporter_response(index.image, index.descriptor, names)
    else:
        image = await export_image(env, result.images[0], names, status_lines.start)
        response = {"containerimage.config.digest": image.id, "containerimage.digest": image.id}
        if names:
            response["image.name"] = ",".join(map(str, names))
        attest = Attester(env, result, result.images[0], names).push if with_attestations else None
        manifest_hook = _create_manifest_hook(attributes, result.images[0].target.platform, attest)
    for name in names if should_push else ():
        status_lines.start(f"pushing {name}")
        auth = await get_registry_auth(client, name)
        [pushed] = await push(env.images, str(name), "", None, auth, manifest_hook=manifest_hook)
        response["containerimage.digest"] = pushed.digest
    return response | ({STAGE_IDS: ",".join(stage.id for stage in stages)} if stages else {})


def _warn_unnamed_image(
    status_lines: StatusLines, *, should_push: bool, with_attestations: bool, with_annotations: bool
) -> None:
    if should_push:
        status_lines.warn("the image is not pushed, because it has no name")
    if with_attestations:
        status_lines.warn("attestations are dropped, because the image has no name")
    if with_annotations:
        status_lines.warn("annotations are dropped, because the image has no name")


def _create_manifest_hook(
    attributes: Mapping[str, str], platform: OciPlatform, attest: ManifestHook | None
) -> ManifestHook | None:
    """Return the push hook that applies annotations and `oci-mediatypes`, then calls `attest`."""
    annotations = get_manifest_annotations(attributes, platform)
    if not (annotations or parse_bool_attribute(attributes, "oci-mediatypes")):
        return attest

    async def rewrite(target: PushTarget, document: bytes, _: str) -> tuple[bytes, str]:
        document = annotate_manifest(document, annotations)
        return await attest(target, document, OCI_MANIFEST) if attest else (document, OCI_MANIFEST)

    return rewrite


@contextmanager
def _report_export(
    env: BuildEnv, journal: ProgressJournal, exporter: Export, name: str
) -> Iterator[StatusLines]:
    """Report an export as a progress vertex, and yield its status lines."""
    now_ns = env.clock.now_ns
    vertex_id = compute_vertex_id(f"{name} {exporter.index}")
    status_lines = StatusLines(journal, now_ns, vertex_id)
    with report_step(journal, now_ns, Vertex(id=vertex_id, name=name)):
        yield status_lines
        status_lines.finish()


def _parse_image_names(exporter: Export) -> list[Reference]:
    """Return the normalized names for the image. Errors: InvalidArgument."""
    names = exporter.attributes.get("name", "").split(",")
    return list(dict.fromkeys(parse_new_tag(name, "") for name in names if name))
