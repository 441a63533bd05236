"""Select the trust policy rule for a local image, and list the possible sources of its signatures.

Anyone can give a local image any name. A name alone can therefore make the rule stricter, but not
more lenient, unless the name matches an `allow-local` rule.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.references import DEFAULT_DOMAIN, Reference
from skep.api.types.distribution.trust import TrustMode, TrustPolicy
from skep.signatures.core.rules import (
    CATCH_ALL,
    RuleMatch,
    find_rule,
    get_rule,
    normalize_repository,
)

_MAX_SOURCES: Final = 4
_MODES: Final = tuple(TrustMode)


class ImageNames(Struct, frozen=True):
    """The name that a client requested (None if it used the image id), and the local names.

    namespaces:  the image namespaces (one per access scope) that are visible to the client.
    """

    requested: Reference | None
    local: tuple[Reference, ...]
    namespaces: frozenset[str] = frozenset({""})

    @property
    def origins(self) -> list[Reference]:
        """The image's digests in the repositories that it was pulled from, or pushed to."""
        return [name for name in self.local if name.digest]

    @property
    def digest(self) -> str:
        """The requested digest; "" for a tag or an id."""
        return self.requested.digest if self.requested else ""

    def is_from(self, name: Reference) -> bool:
        """Return whether the image was pulled from, or pushed to, the repository of `name`."""
        return normalize_repository(name) in map(normalize_repository, self.origins)


def select_rule(policy: TrustPolicy, names: ImageNames, mirrors: Sequence[str]) -> RuleMatch:
    """Return an image's rule. An image requested by id gets the most lenient rule of its names."""
    fallback = _find_most_lenient([find_rule(policy, name, mirrors) for name in names.origins])
    fallback = fallback or get_rule(policy, CATCH_ALL)

    def select_by_name(name: Reference) -> RuleMatch:
        rule = find_rule(policy, name, mirrors)
        is_exempt = rule.mode is TrustMode.ALLOW_LOCAL and bool(rule.pattern)
        is_stricter = _get_leniency(rule) <= _get_leniency(fallback)
        return rule if is_exempt or is_stricter or names.is_from(name) else fallback

    candidates = [names.requested] if names.requested else names.local
    return _find_most_lenient([select_by_name(name) for name in candidates]) or fallback


def list_sources(names: ImageNames) -> list[Reference]:
    """Return the references under which a registry may have the image's signatures, best first."""
    requested = names.requested
    if requested is not None and requested.digest:
        return [requested]
    origins = sorted(names.origins, key=lambda name: not requested or name.name != requested.name)
    # Try tags too, since a loaded image has no digest. Skip Docker Hub tags: a locally built
    # image's name is unrelated to the Hub image of that name.
    tags = [
        name
        for name in ([requested] if requested else names.local)
        if not name.digest and name.domain != DEFAULT_DOMAIN and not names.is_from(name)
    ]
    return [*origins, *tags][:_MAX_SOURCES]


def _find_most_lenient(rules: Sequence[RuleMatch]) -> RuleMatch | None:
    """Return the most lenient rule, merging the signers of all rules with that mode."""
    if not rules:
        return None
    most_lenient = max(rules, key=_get_leniency)
    signers = {s.Name: s for rule in rules if rule.mode is most_lenient.mode for s in rule.signers}
    return replace(most_lenient, signers=tuple(signers.values()))


def _get_leniency(rule: RuleMatch) -> int:
    return _MODES.index(rule.mode)
