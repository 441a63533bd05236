"""Capture the inputs of a build for its provenance, and warn about unsupported options."""

from __future__ import annotations

from engine.builder.attestations.core.capture import ProvenanceCapture
from engine.builder.plan.export_options import check_cache_attributes
from engine.builder.plan.options import CONTEXT, check_build_args
from engine.builder.plan.steps import BuildPlan
from engine.builder.progress.events import VertexWarning
from engine.builder.progress.journal import ProgressJournal
from engine.builder.requests import BuildRequest
from engine.builder.sources.base_images import BaseImages
from engine.builder.sources.fetch import SourceFetcher
from engine.builder.sources.read_dockerfile import BuildDefinition


def capture_provenance(
    request: BuildRequest,
    definition: BuildDefinition,
    plan: BuildPlan,
    images: BaseImages,
    sources: SourceFetcher,
    started_ns: int,
) -> ProvenanceCapture:
    """Record the request, the plan and the resolved sources of a build for its provenance."""
    return ProvenanceCapture(
        ref=request.ref,
        frontend=request.frontend,
        attributes=request.attributes,
        context=request.context,
        is_local_dockerfile=not request.context or request.dockerfile_dir != CONTEXT,
        dockerfile=definition.dockerfile,
        steps=plan.steps,
        images=images.resolved,
        digests=sources.digests,
        inputs={
            key: (image.capture, image.target)
            for key, image in request.inputs.items()
            if image.capture is not None
        },
        build_platform=images.platform,
        network=request.options.network,
        started_ns=started_ns,
    )


def warn_unsupported_options(
    request: BuildRequest, definition: BuildDefinition, journal: ProgressJournal
) -> None:
    """Warn about request options that have no effect. Errors: InvalidArgument (a bad value)."""
    warnings = [*request.warnings]
    warnings += [
        f"attestation {name[:100]} is not supported and has no effect"
        for name in request.attestations.unknown
    ]
    warnings += check_build_args(request.options.build_args, definition.dockerfile)
    for cache in (*request.cache_from, *request.cache_to):
        warnings += check_cache_attributes(cache.kind, cache.attributes)
    for message in dict.fromkeys(warnings):
        journal.add(VertexWarning(step=definition.vertex_id, short=message))
