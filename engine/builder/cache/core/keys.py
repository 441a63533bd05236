"""Cache keys: digests of a step's action and inputs. Equal keys mean equal results.

Each input is represented by one digest: the content hash of the files that are read, or
`compute_layers_digest` for another step's result, which avoids reading that step's files.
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
    InlineFiles,
    MakeDirectory,
    RunCommand,
    UseImage,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunEnvironment:
    """Build options that affect every RUN step: extra hosts (name, address), network, hostname."""

    add_hosts: tuple[tuple[str, str], ...] = ()
    network: str = ""
    hostname: str = ""


def compute_layers_digest(chain: Sequence[str]) -> str:
    """Return the digest that identifies a layer chain, given base first."""
    return _digest("tree", tuple(chain))


def compute_inline_digest(source: InlineFiles) -> str:
    """Return the digest of here-documents."""
    return _digest("inline", [(name, hashlib.sha256(text).digest()) for name, text in source.files])


def compute_cache_key(
    parents: Sequence[str],
    action: Action,
    input_digests: Sequence[str],
    environment: RunEnvironment,
) -> str:
    """Return the cache key of an action that runs on top of `parents`.

    Secret values, the client's proxy variables, and memory and time limits are not part of the key.
    `COPY --link` produces an independent layer, so its parents are not part of its key either.
    """
    base = () if isinstance(action, CopyFiles) and action.is_link else tuple(parents)
    match action:
        case RunCommand():
            mounts = tuple(replace(mount, source=None) for mount in action.mounts)
            definition: Any = replace(action, mounts=mounts, proxies=()), environment
        case CopyFiles():
            definition = replace(action, parts=()), [part.paths for part in action.parts]
        case UseImage() | MakeDirectory():
            definition = action
    # Keys are stored and exported, so the names of the actions' classes and fields must not change.
    return _digest(type(action).__name__, base, definition, tuple(input_digests))


def _digest(*parts: Any) -> str:
    return f"sha256:{hashlib.sha256(msgspec.json.encode(parts)).hexdigest()}"
