"""Look a step up in the build cache."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from engine.builder.cache.core.keys import (
    RunEnvironment,
    cache_key,
    inline_digest,
    inputs_of,
    layers_digest,
)
from engine.builder.cache.record import LayerChain, StepRecord
from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.options import CONTEXT, ContextKind
from engine.builder.plan.steps import (
    BuildStep,
    CopyFiles,
    CopyPart,
    InlineFiles,
    LocalFiles,
    StepFiles,
)
from engine.builder.snapshots.views import view_layers
from engine.builder.solver.job import BuildJob

# Stands in a key for the tree of another step, whatever that is.
_ANY_TREE = "any tree"


@dataclass(frozen=True, slots=True)
class Wanted:
    """A step with the tree below it, and its cache keys.

    The first is exact. Where the step reads trees of others there is a second, the same whatever
    these hold; `sources` are these trees.
    """

    step: BuildStep
    below: LayerChain
    keys: list[str]
    sources: list[LayerChain]


async def wanted(
    job: BuildJob, step: BuildStep, below: LayerChain, trees: Mapping[str, LayerChain]
) -> Wanted:
    """Return a step with its keys: a digest is made of what it reads of the client's files.

    Errors:  PathMissing, and what sources raise.
    """
    parts = inputs_of(step.action)
    sources = [trees[part.source.step] for part in parts if isinstance(part.source, StepFiles)]
    words = [await _word(job, step, part, trees) for part in parts]
    keys = [_key(job, step, below, words)]
    if sources:
        pairs = zip(parts, words, strict=True)
        loose = [_ANY_TREE if isinstance(each.source, StepFiles) else word for each, word in pairs]
        keys.append(_key(job, step, below, loose))
    return Wanted(step, below, keys, sources)


async def find(job: BuildJob, asked: Wanted) -> StepRecord | None:
    """Return the layer of an equal step, None if there is none.

    Where a tree that is read was made anew, but holds the same there, the layer is as good.
    """
    cache = job.env.cache
    made = cache.find(asked.keys[0]) or await _imported(job, asked)
    if made is not None or not asked.sources:
        return made
    kin = cache.find(asked.keys[1])
    if kin is None or not _are_here(job, kin):
        return None
    parts = [each for each in inputs_of(asked.step.action) if isinstance(each.source, StepFiles)]
    with cache.hold([kin.id, *(layer for tree in kin.sources for layer in tree)]):
        for part, now, before in zip(parts, asked.sources, kin.sources, strict=True):
            if now != tuple(before) and await _digest(job, asked.step, part, now) != (
                await _digest(job, asked.step, part, tuple(before))
            ):
                return None
        kin = replace(cache.get(kin.id) or kin, keys=[asked.keys[0], *kin.keys])
        cache.add(kin)
    return kin


async def _imported(job: BuildJob, asked: Wanted) -> StepRecord | None:
    """Return the layer from another machine's cache, None where none has it."""
    if job.imported_cache is None:
        return None
    action = asked.step.action
    below = () if isinstance(action, CopyFiles) and action.is_link else asked.below
    return await job.imported_cache.take(asked.keys[0], asked.step.name, below)


async def _word(
    job: BuildJob, step: BuildStep, part: CopyPart, trees: Mapping[str, LayerChain]
) -> str:
    match part.source:
        case StepFiles(step=other):
            return layers_digest(trees[other])
        case InlineFiles():
            return inline_digest(part.source)
        case _:
            files = await job.open_source(part.source)
            is_archive = job.options.context_kind is ContextKind.ARCHIVE
            has_owners = is_archive and part.source == LocalFiles(CONTEXT)
            return await _content(job, step, part, files, with_owners=has_owners)


async def _digest(job: BuildJob, step: BuildStep, part: CopyPart, tree: LayerChain) -> str:
    async with view_layers(job.env, tree) as files:
        return await _content(job, step, part, files, with_owners=True)


async def _content(
    job: BuildJob, step: BuildStep, part: CopyPart, files: FileTree, *, with_owners: bool
) -> str:
    copy = step.action if isinstance(step.action, CopyFiles) else None
    return await job.env.files.digest(
        files,
        part,
        copy.exclude if copy else (),
        keeps_parents=copy is not None and copy.keeps_parents,
        with_owners=with_owners,
    )


def _are_here(job: BuildJob, record: StepRecord) -> bool:
    """Tell whether the trees that a step once read still are."""
    layers = [layer for tree in record.sources for layer in tree]
    has = job.env.images.snapshotter.has_layer
    return all(map(has, job.env.cache.disk_names(layers)))


def _key(job: BuildJob, step: BuildStep, below: LayerChain, words: Sequence[str]) -> str:
    options = job.options
    around = RunEnvironment(
        add_hosts=options.add_hosts, network=options.network, hostname=options.hostname
    )
    return cache_key(below, step.action, words, around)
