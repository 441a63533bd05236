"""Build what a Dockerfile describes."""

from __future__ import annotations

import asyncio

from engine.builder.attestations.capture import capture_provenance, warn_unsupported_options
from engine.builder.cache.prune import collect
from engine.builder.client import BuildClient
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.env import BuildEnv
from engine.builder.exporters.export_cache import INLINE
from engine.builder.fileops.file_tree import FileTree
from engine.builder.linter.lint import create_linter
from engine.builder.plan.builtin_args import INLINE_CACHE, MULTI_PLATFORM, is_enabled
from engine.builder.plan.steps import LocalFiles, Source, StepFiles
from engine.builder.progress.journal import ProgressJournal
from engine.builder.requests import BuildRequest, BuildResult, BuiltImage
from engine.builder.solver.import_cache import ImportedCache
from engine.builder.solver.job import start_job
from engine.builder.solver.resolve_plan import CHECKS, checked_plan, tell_findings
from engine.builder.solver.solve import solve
from engine.builder.sources.base_images import BaseImages, release_base_image
from engine.builder.sources.fetch import SourceFetcher
from engine.builder.sources.local_context import LocalContexts
from engine.builder.sources.read_dockerfile import BuildDefinition, read_definition
from engine.builder.sources.remote_context import with_remote_context
from process.tasks import run_to_completion


async def build(
    env: BuildEnv, request: BuildRequest, client: BuildClient, journal: ProgressJournal
) -> BuildResult:
    """Return the images that were built, their layers held until `release`.

    A cancelled call ends the steps that run for it alone. The journal stays open: an export
    follows.
    Errors:  DockerfileError, StepFailed, and what client, registry and disk raise.
    """
    now_ns = env.clock.now_ns
    begun_ns, sources = now_ns(), SourceFetcher(env, client, journal)
    try:
        client = await with_remote_context(request, client, sources)
        definition = await read_definition(request, client, journal, now_ns)
        images = await _build(env, request, client, journal, definition, sources, begun_ns)
    finally:
        sources.close()
        env.live.spawn(collect(env), f"build:{request.ref}")
    cache_to = tuple(each for each in request.cache_to if each.kind != INLINE)
    return BuildResult(
        dockerfile=definition.dockerfile,
        images=images[: len(request.options.platforms) or 1],
        stages=images[len(request.options.platforms) or 1 :],
        is_multi_platform=is_enabled(request.options.build_args, MULTI_PLATFORM),
        cache_to=cache_to,
        attestations=request.attestations,
    )


async def _build(
    env: BuildEnv,
    request: BuildRequest,
    client: BuildClient,
    journal: ProgressJournal,
    definition: BuildDefinition,
    sources: SourceFetcher,
    begun_ns: int,
) -> tuple[BuiltImage, ...]:
    """Return an image for each platform, followed by the stages that the build exports."""
    dockerfile, now_ns = definition.dockerfile, env.clock.now_ns
    images = BaseImages(env, request, client, journal)
    folders = LocalContexts(client, journal, now_ns)

    async def directory(source: Source) -> FileTree:
        assert not isinstance(source, StepFiles)
        if isinstance(source, LocalFiles):
            return await folders.tree(source.name)
        return await sources.tree(source)

    try:
        linter = await asyncio.to_thread(
            create_linter, dockerfile, request.options.build_args.get(CHECKS)
        )
        plan = await checked_plan(definition, request.options, images, linter)
        tell_findings(linter, definition, journal)
        warn_unsupported_options(request, definition, journal)
        folders.fetch(plan.local_paths, definition.ignored)
        imported = ImportedCache(env, client, journal)
        await imported.load(request.cache_from)
        async with start_job(env, request.options, client, journal, directory, imported) as job:
            trees = await solve(job, plan.steps)
            await env.cache.record_use(job.used_layers, now_ns())
            capture = capture_provenance(request, definition, plan, images, sources, begun_ns)
            built = tuple(
                BuiltImage(
                    target=each,
                    layers=trees[each.rootfs_step] if each.rootfs_step else (),
                    has_inline_cache=_wants_inline(request),
                    capture=capture,
                    sbom_layers=trees[each.sbom_step] if each.sbom_step else (),
                    bases=tuple(images.records),
                )
                for each in (*plan.targets, *plan.stages)
            )
            for image in built:
                env.cache.acquire((*image.layers, *image.sbom_layers))
                for base in image.bases:
                    env.cache.acquire_base(base)
            return built
    except DockerfileError as error:
        error.filename = error.filename or dockerfile.filename
        error.source = error.source or dockerfile.source
        raise
    finally:
        images.release()
        await run_to_completion(folders.close())


def _wants_inline(request: BuildRequest) -> bool:
    """Tell whether the image shall carry its cache, by the exporter or the older build arg."""
    return is_enabled(request.options.build_args, INLINE_CACHE) or any(
        each.kind == INLINE for each in request.cache_to
    )


def release(env: BuildEnv, built: BuildResult) -> None:
    """Let `prune` remove what a build gave; what an export made of it stays."""
    for image in (*built.images, *built.stages):
        env.cache.release((*image.layers, *image.sbom_layers))
        for base in image.bases:
            release_base_image(env, base)
