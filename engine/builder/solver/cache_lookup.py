"""Look a step up in the build cache."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from engine.builder.cache.core.keys import (
    Surroundings,
    cache_key,
    inline_word,
    reads_of,
    tree_word,
)
from engine.builder.cache.record import StepRecord, Tree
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
from engine.builder.snapshots.views import viewing
from engine.builder.solver.job import Course

# Stands in a key for the tree of another step, whatever that is.
_ANY_TREE = "any tree"


@dataclass(frozen=True, slots=True)
class Wanted:
    """A step with the tree below it, and its cache keys.

    The first is exact. Where the step reads trees of others there is a second, the same whatever
    these hold; `sources` are these trees.
    """

    step: BuildStep
    below: Tree
    keys: list[str]
    sources: list[Tree]


async def wanted(course: Course, step: BuildStep, below: Tree, trees: Mapping[str, Tree]) -> Wanted:
    """Return a step with its keys: a digest is made of what it reads of the client's files.

    Errors:  PathMissing, and what sources raise.
    """
    parts = reads_of(step.action)
    sources = [trees[part.source.step] for part in parts if isinstance(part.source, StepFiles)]
    words = [await _word(course, step, part, trees) for part in parts]
    keys = [_key(course, step, below, words)]
    if sources:
        pairs = zip(parts, words, strict=True)
        loose = [_ANY_TREE if isinstance(each.source, StepFiles) else word for each, word in pairs]
        keys.append(_key(course, step, below, loose))
    return Wanted(step, below, keys, sources)


async def find(course: Course, asked: Wanted) -> StepRecord | None:
    """Return the layer of an equal step, None if there is none.

    Where a tree that is read was made anew, but holds the same there, the layer is as good.
    """
    cache = course.env.cache
    made = cache.find(asked.keys[0]) or await _imported(course, asked)
    if made is not None or not asked.sources:
        return made
    kin = cache.find(asked.keys[1])
    if kin is None or not _are_here(course, kin):
        return None
    parts = [each for each in reads_of(asked.step.action) if isinstance(each.source, StepFiles)]
    with cache.using([kin.id, *(layer for tree in kin.sources for layer in tree)]):
        for part, now, before in zip(parts, asked.sources, kin.sources, strict=True):
            if now != tuple(before) and await _digest(course, asked.step, part, now) != (
                await _digest(course, asked.step, part, tuple(before))
            ):
                return None
        kin = replace(cache.get(kin.id) or kin, keys=[asked.keys[0], *kin.keys])
        cache.add(kin)
    return kin


async def _imported(course: Course, asked: Wanted) -> StepRecord | None:
    """Return the layer from another machine's cache, None where none has it."""
    if course.imported_cache is None:
        return None
    action = asked.step.action
    below = () if isinstance(action, CopyFiles) and action.is_link else asked.below
    return await course.imported_cache.take(asked.keys[0], asked.step.name, below)


async def _word(course: Course, step: BuildStep, part: CopyPart, trees: Mapping[str, Tree]) -> str:
    match part.source:
        case StepFiles(step=other):
            return tree_word(trees[other])
        case InlineFiles():
            return inline_word(part.source)
        case _:
            files = await course.open_source(part.source)
            is_archive = course.options.context_kind is ContextKind.ARCHIVE
            has_owners = is_archive and part.source == LocalFiles(CONTEXT)
            return await _content(course, step, part, files, with_owners=has_owners)


async def _digest(course: Course, step: BuildStep, part: CopyPart, tree: Tree) -> str:
    async with viewing(course.env, tree) as files:
        return await _content(course, step, part, files, with_owners=True)


async def _content(
    course: Course, step: BuildStep, part: CopyPart, files: FileTree, *, with_owners: bool
) -> str:
    copy = step.action if isinstance(step.action, CopyFiles) else None
    return await course.env.files.digest(
        files,
        part,
        copy.exclude if copy else (),
        keeps_parents=copy is not None and copy.keeps_parents,
        with_owners=with_owners,
    )


def _are_here(course: Course, record: StepRecord) -> bool:
    """Tell whether the trees that a step once read still are."""
    layers = [layer for tree in record.sources for layer in tree]
    has = course.env.images.snapshotter.has_layer
    return all(map(has, course.env.cache.places(layers)))


def _key(course: Course, step: BuildStep, below: Tree, words: Sequence[str]) -> str:
    options = course.options
    around = Surroundings(
        add_hosts=options.add_hosts, network=options.network, hostname=options.hostname
    )
    return cache_key(below, step.action, words, around)
