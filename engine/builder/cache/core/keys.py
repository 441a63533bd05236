"""Cache keys: digests of what a step does and reads. Equal keys mean equal results.

What a step reads is told by `reads`, a word for each source in order: the digest of what is read,
or `layers_digest` for the tree of another step, which names it without a look at its files.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import msgspec

from engine.builder.plan.steps import (
    Action,
    CopyFiles,
    CopyPart,
    InlineFiles,
    MakeDirectory,
    RunCommand,
    UseImage,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunEnvironment:
    """What all commands of a build find around them: hosts (name, address), network, host name."""

    add_hosts: tuple[tuple[str, str], ...] = ()
    network: str = ""
    hostname: str = ""


def inputs_of(action: Action) -> tuple[CopyPart, ...]:
    """Return what an action reads beside its own tree, in the order of `reads`."""
    match action:
        case CopyFiles(parts=parts):
            return parts
        case RunCommand(mounts=mounts):
            return tuple(
                CopyPart(source=mount.source, paths=(mount.source_path,))
                for mount in mounts
                if mount.source is not None
            )
        case UseImage() | MakeDirectory():
            return ()


def layers_digest(tree: Sequence[str]) -> str:
    """Return the name of a tree: of all its layers, base first."""
    return _digest("tree", tuple(tree))


def inline_digest(source: InlineFiles) -> str:
    """Return the digest of here-documents."""
    return _digest("inline", [(name, hashlib.sha256(text).digest()) for name, text in source.files])


def cache_key(
    tree: Sequence[str], action: Action, reads: Sequence[str], surroundings: RunEnvironment
) -> str:
    """Return the key of an action on a tree.

    Values of secrets and the client's proxies do not count, nor do limits of memory and time. What
    `COPY --link` makes stands alone, so the tree below it does not count either.
    """
    below = () if isinstance(action, CopyFiles) and action.is_link else tuple(tree)
    match action:
        case RunCommand():
            mounts = tuple(replace(each, source=None) for each in action.mounts)
            what: Any = replace(action, mounts=mounts, proxies=()), surroundings
        case CopyFiles():
            what = replace(action, parts=()), [part.paths for part in action.parts]
        case UseImage() | MakeDirectory():
            what = action
    return _digest(type(action).__name__, below, what, tuple(reads))


def _digest(*parts: Any) -> str:
    return f"sha256:{hashlib.sha256(msgspec.json.encode(parts)).hexdigest()}"
