"""Validate a trust policy, and normalize its patterns."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.references import DEFAULT_DOMAIN, InvalidReference, is_domain, parse_normalized
from skep.api.types.distribution.trust import TrustPolicy, TrustRule
from skep.signatures.core.rules import CATCH_ALL, SUBDOMAIN_PREFIX, normalize_repository
from skep.signatures.core.signers import validate_signer

MAX_POLICY_BYTES: Final = 512 << 10
MAX_SIGNERS: Final = 100
MAX_PATTERNS: Final = 500

_SIGNER_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
_PORT: Final = re.compile(r":[0-9]{4,5}$")  # a shorter number is more likely a tag
_MAX_QUOTED_LENGTH: Final = 100
_PLACEHOLDER: Final = "x"


class InvalidPolicy(InvalidArgument):
    """A trust policy is invalid."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"invalid trust policy: {reason}")


def validate_policy(policy: TrustPolicy) -> TrustPolicy:
    """Return a policy with normalized signers and patterns. Errors: InvalidArgument."""
    _check_size(policy)
    names = [signer.Name for signer in policy.Signers]
    for name in names:
        if not _SIGNER_NAME.fullmatch(name):
            raise InvalidPolicy(
                f"{_quote(name)} is not a signer's name: use up to 64 letters, digits and _.-"
            )
    if name := _find_duplicate(names):
        raise InvalidPolicy(f"two signers have the name {name}: rename one")
    rules = [_validate_rule(rule, names) for rule in policy.Rules]
    if pattern := _find_duplicate(pattern for rule in rules for pattern in rule.Repositories):
        raise InvalidPolicy(f"{pattern} is listed twice: give it one rule, with all its signers")
    return TrustPolicy(Signers=[validate_signer(signer) for signer in policy.Signers], Rules=rules)


def _check_size(policy: TrustPolicy) -> None:
    if not policy.Rules:
        raise InvalidPolicy("it has no rules: add one, or remove the policy with `skep trust rm`")
    if len(policy.Signers) > MAX_SIGNERS:
        raise InvalidPolicy(f"it has more than {MAX_SIGNERS} signers")
    if sum(len(rule.Repositories) for rule in policy.Rules) > MAX_PATTERNS:
        raise InvalidPolicy(f"it lists more than {MAX_PATTERNS} repositories: use patterns")
    if len(msgspec.json.encode(policy)) > MAX_POLICY_BYTES:
        raise InvalidPolicy(f"it is larger than {MAX_POLICY_BYTES >> 10} KiB")


def _validate_rule(rule: TrustRule, signer_names: Collection[str]) -> TrustRule:
    if not rule.Repositories:
        raise InvalidPolicy('a rule has no repositories: list some, or "*" for all')
    patterns = [_normalize_pattern(pattern) for pattern in rule.Repositories]
    subject = f"the rule for {patterns[0]}"
    if rule.Mode.needs_signature and not rule.Signers:
        raise InvalidPolicy(f"{subject} has no signers: name one, or set its mode to allow")
    if rule.Signers and not rule.Mode.needs_signature:
        raise InvalidPolicy(
            f"{subject} has signers, but the mode {rule.Mode} verifies nothing: "
            "remove them, or set the mode to refuse or warn"
        )
    for name in rule.Signers:
        if name not in signer_names:
            raise InvalidPolicy(f"{subject} names the signer {_quote(name)}, which is not defined")
    return replace(rule, Repositories=patterns)


def _normalize_pattern(pattern: str) -> str:
    if pattern == CATCH_ALL:
        return pattern
    if pattern.startswith(SUBDOMAIN_PREFIX):
        domain = pattern.removeprefix(SUBDOMAIN_PREFIX).removesuffix("/*")
        if not pattern.endswith("/*") or ":" in domain or not is_domain(domain):
            raise _pattern_error(pattern, "write *.DOMAIN/*, without a port or a path")
        return pattern.lower()
    prefix = pattern.removesuffix("*")
    if "*" in prefix:
        raise _pattern_error(pattern, "* may only end a pattern, or stand for subdomains")
    if "/" not in prefix and _looks_like_registry(prefix):
        raise _pattern_error(pattern, f"write {prefix}/* for all repositories of a registry")
    if pattern.endswith("/"):
        raise _pattern_error(pattern, f"write {pattern}* for all repositories under this path")
    if prefix == pattern:
        return _normalize_name(pattern, pattern)
    name = _normalize_name(prefix + _PLACEHOLDER, pattern)
    if name == f"{DEFAULT_DOMAIN}/library/{_PLACEHOLDER}" and not prefix.endswith("library/"):
        return f"{DEFAULT_DOMAIN}/*"  # all of Docker Hub, and not only its official images
    return name.removesuffix(_PLACEHOLDER) + "*"


def _looks_like_registry(text: str) -> bool:
    is_local = text.lower().startswith(("localhost", "["))
    return is_domain(text) and ("." in text or is_local or _PORT.search(text) is not None)


def _normalize_name(name: str, pattern: str) -> str:
    if "://" in name:
        raise _pattern_error(pattern, "leave out the scheme")
    try:
        reference = parse_normalized(name)
    except InvalidReference as error:
        advice = "write HOST/PATH with lowercase letters, digits and the separators ._-"
        raise _pattern_error(pattern, advice) from error
    if reference.tag or reference.digest:
        raise _pattern_error(pattern, "a rule covers a whole repository, so leave out the tag")
    return normalize_repository(reference)


def _pattern_error(pattern: str, advice: str) -> InvalidPolicy:
    return InvalidPolicy(f"{_quote(pattern)} is not a repository or a pattern: {advice}")


def _find_duplicate(values: Iterable[str]) -> str:
    return next((value for value, count in Counter(values).items() if count > 1), "")


def _quote(text: str) -> str:
    return repr(text[:_MAX_QUOTED_LENGTH])
