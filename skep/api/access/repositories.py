"""Match image repositories against a scope's `Images` allow-list."""

from __future__ import annotations

from typing import Final

from skep.api.errors import InvalidArgument
from skep.api.references import InvalidReference, Reference, parse_normalized
from skep.api.types.auth.access import AccessScope

_ANY_PATH: Final = "/*"


def check_pattern(pattern: str) -> None:
    """Validate an entry of `Images`: a repository, or `PREFIX/*`. Errors: InvalidArgument."""
    try:
        reference = _parse_sample_reference(pattern)
    except InvalidReference as error:
        raise InvalidArgument(f"{pattern[:200]!r} is not a repository: {error.message}") from error
    if reference != reference.bare():
        raise InvalidArgument(f"{pattern[:200]!r} is not a repository: remove its tag or digest")


def lists_repository(scope: AccessScope, reference: Reference) -> bool:
    """Return whether a scope's `Images` allow-list permits a reference's repository."""
    return any(_matches(pattern, reference.name) for pattern in scope.Images)


def lists_registry(scope: AccessScope, domain: str) -> bool:
    """Return whether a scope's `Images` allow-list permits any repository in a registry."""
    return any(_parse_sample_reference(pattern).domain == domain for pattern in scope.Images)


def _matches(pattern: str, repository: str) -> bool:
    example = _parse_sample_reference(pattern).name
    if pattern.endswith(_ANY_PATH):
        return repository.startswith(example.removesuffix("x/x"))
    return repository == example


def _parse_sample_reference(pattern: str) -> Reference:
    """Return a sample repository that matches a pattern.

    `*` expands to two path components, so that normalization does not add Docker Hub's `library`.
    """
    return parse_normalized(pattern[:-1] + "x/x" if pattern.endswith(_ANY_PATH) else pattern)
