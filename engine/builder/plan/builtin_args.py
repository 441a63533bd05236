"""Build arguments that configure the builder itself.

Source:  the Dockerfile reference, "BuildKit built-in build args".
"""

from __future__ import annotations

from collections.abc import Mapping

from engine.builder.dockerfile.instructions import Arg, Dockerfile
from skep.api.go_text import parse_bool

CACHE_MOUNT_NS = "BUILDKIT_CACHE_MOUNT_NS"
HOSTNAME = "BUILDKIT_SANDBOX_HOSTNAME"
INLINE_CACHE = "BUILDKIT_INLINE_CACHE"
KEEP_GIT_DIR = "BUILDKIT_CONTEXT_KEEP_GIT_DIR"
MULTI_PLATFORM = "BUILDKIT_MULTI_PLATFORM"
SYNTAX = "BUILDKIT_SYNTAX"

_BOOLEAN_ARGS = frozenset({INLINE_CACHE, KEEP_GIT_DIR, MULTI_PLATFORM})
# Clients read BUILDKIT_BUILD_NAME from the build's history record.
_SUPPORTED_ARGS = _BOOLEAN_ARGS | {
    CACHE_MOUNT_NS, HOSTNAME, SYNTAX, "BUILDKIT_BUILD_NAME", "BUILDKIT_DOCKERFILE_CHECK",
    "BUILDKIT_SBOM_SCAN_CONTEXT", "BUILDKIT_SBOM_SCAN_STAGE",
}  # fmt: skip


def is_enabled(build_args: Mapping[str, str | None], name: str) -> bool:
    """Return whether a boolean build argument is true."""
    return parse_bool(build_args.get(name) or "") is True


def check_build_args(build_args: Mapping[str, str | None], dockerfile: Dockerfile) -> list[str]:
    """Return a warning for each `BUILDKIT_` build argument that is invalid or unused."""
    instructions = [
        instruction for stage in dockerfile.stages for instruction in stage.instructions
    ]
    declared = {
        name
        for instruction in (*dockerfile.arguments, *instructions)
        if isinstance(instruction, Arg)
        for name, _ in instruction.variables
    }
    warnings = []
    for name, value in sorted(build_args.items()):
        is_used = name in _SUPPORTED_ARGS or name in declared or name.startswith("BUILDKIT_ATTEST_")
        if name in _BOOLEAN_ARGS and value and parse_bool(value) is None:
            warnings.append(f"build argument {name} is neither true nor false and has no effect")
        elif name.startswith("BUILDKIT_") and not is_used:
            warnings.append(f"build argument {name[:100]} is not supported and has no effect")
    return warnings
