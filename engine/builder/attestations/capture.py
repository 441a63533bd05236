"""Note how a build was made, for the attestations that somebody may want of it."""

from __future__ import annotations

from engine.builder.attestations.core.capture import Recipe
from engine.builder.plan.builtin_args import check_arguments
from engine.builder.plan.export_options import check_cache
from engine.builder.plan.options import CONTEXT
from engine.builder.plan.steps import Plan
from engine.builder.progress.events import WarningNews
from engine.builder.progress.journal import Journal
from engine.builder.requests import BuildRequest
from engine.builder.sources.base_images import BaseImages
from engine.builder.sources.fetch import Sources
from engine.builder.sources.read_dockerfile import Definition


def recipe_of(
    request: BuildRequest,
    definition: Definition,
    plan: Plan,
    images: BaseImages,
    sources: Sources,
    begun_ns: int,
) -> Recipe:
    """Return how a plan's results are made."""
    return Recipe(
        ref=request.ref,
        frontend=request.frontend,
        attributes=request.attributes,
        context=request.context,
        is_local_file=not request.context or request.dockerfile_folder != CONTEXT,
        dockerfile=definition.dockerfile,
        steps=plan.steps,
        images=images.found,
        digests=sources.digests,
        inputs={
            key: (image.recipe, image.target)
            for key, image in request.inputs.items()
            if image.recipe is not None
        },
        machine=images.platform,
        network=request.options.network,
        begun_ns=begun_ns,
    )


def warn_of_unknown(request: BuildRequest, definition: Definition, journal: Journal) -> None:
    """Warn of the request's options that have no effect. Errors: InvalidArgument (a value)."""
    warnings = [*request.warnings]
    warnings += [
        f"attestation {name[:100]} is not known here and changes nothing"
        for name in request.attestations.unknown
    ]
    warnings += check_arguments(request.options.arguments, definition.dockerfile)
    for cache in (*request.cache_from, *request.cache_to):
        warnings += check_cache(cache.kind, cache.attributes)
    for text in dict.fromkeys(warnings):
        journal.add(WarningNews(step=definition.step, short=text))
