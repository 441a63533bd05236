"""Find the rule of a trust policy that applies to a repository."""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterable
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from skep.api.errors import Forbidden
from skep.api.references import DEFAULT_DOMAIN, Reference
from skep.api.types.distribution.trust import Signer, TrustMode, TrustPolicy

CATCH_ALL: Final = "*"
SUBDOMAIN_PREFIX: Final = "*."

_DOCKER_HUB_HOSTS: Final = ("index.docker.io", "registry-1.docker.io", "registry.hub.docker.com")
_DEFAULT_PORTS: Final = ("80", "443")


class UntrustedImage(Forbidden):
    """A trust policy refuses an image."""


class RuleMatch(Struct, frozen=True):
    """The rule and pattern that match a repository. The default value means no rule matches."""

    pattern: str = ""
    mode: TrustMode = TrustMode.ALLOW_LOCAL
    signers: tuple[Signer, ...] = ()

    def accepts(self, fingerprint: str, expires_ns: int | None, now_ns: int) -> bool:
        """Return whether the result of an earlier verification is still valid under this rule.

        `fingerprint` identifies the signer that was accepted; see `compute_fingerprint`.
        """
        return (expires_ns is None or now_ns < expires_ns) and self.has_signer(fingerprint)

    def has_signer(self, fingerprint: str) -> bool:
        """Return whether one of the rule's signers has this fingerprint."""
        return fingerprint in map(compute_fingerprint, self.signers)

    def get_fingerprint(self, name: str) -> str:
        """Return the fingerprint of the rule's signer with the given name."""
        return next(compute_fingerprint(signer) for signer in self.signers if signer.Name == name)

    def describe_violation(self, image: str, problem: str) -> str:
        """Return the message for an image without an accepted signature."""
        verb = "refuses" if self.mode is TrustMode.REFUSE else "warns of"
        signers = " or ".join(signer.Name for signer in self.signers)
        return (
            f"the trust policy {verb} image {image}: {problem}; "
            f"the rule for {self.pattern} requires a signature by {signers}"
        )


def compute_fingerprint(signer: Signer) -> str:
    """Return a digest of a signer's settings, which changes whenever any of them changes."""
    return hashlib.sha256(msgspec.json.encode(signer, order="deterministic")).hexdigest()


def find_rule(policy: TrustPolicy, image: Reference, mirrors: Iterable[str] = ()) -> RuleMatch:
    """Return the most specific rule for an image.

    `mirrors` are URLs of Docker Hub's mirrors. If an image reference uses a mirror's host, the rule
    for the Docker Hub repository applies, unless another rule matches that host.
    """
    pattern = _find_pattern(policy, normalize_repository(image))
    mirror_hosts = (normalize_host(urlsplit(url).netloc) for url in mirrors)
    if not pattern and normalize_host(image.domain) in mirror_hosts:
        pattern = _find_pattern(policy, normalize_repository(Reference(DEFAULT_DOMAIN, image.path)))
    return get_rule(policy, pattern or CATCH_ALL)


def get_rule(policy: TrustPolicy, pattern: str) -> RuleMatch:
    """Return the rule that lists exactly this pattern."""
    for rule in policy.Rules:
        if pattern in rule.Repositories:
            signers = tuple(signer for signer in policy.Signers if signer.Name in rule.Signers)
            return RuleMatch(pattern, rule.Mode, signers)
    return RuleMatch()


def normalize_repository(image: Reference) -> str:
    """Return the canonical name of an image's repository."""
    host = normalize_host(image.domain)
    is_official = host == DEFAULT_DOMAIN and "/" not in image.path
    return f"{host}/library/{image.path}" if is_official else f"{host}/{image.path}"


def normalize_host(domain: str) -> str:
    """Lowercase a registry's `host[:port]`, drop a default port, and resolve Docker Hub aliases."""
    host, port = _split_port(domain.lower())
    if host.startswith("["):
        with suppress(ValueError):
            host = f"[{ipaddress.IPv6Address(host[1:-1])}]"
    if (port := port.lstrip("0")) and port not in _DEFAULT_PORTS:
        return f"{host}:{port}"
    return DEFAULT_DOMAIN if host in _DOCKER_HUB_HOSTS else host


def _split_port(domain: str) -> tuple[str, str]:
    host, _, port = domain.rpartition(":")
    return (host, port) if host and port.isdecimal() else (domain, "")


def _find_pattern(policy: TrustPolicy, repository: str) -> str:
    """Return the most specific pattern that matches, ignoring the catch-all, or "" if none does."""
    patterns = (pattern for rule in policy.Rules for pattern in rule.Repositories)
    matching = (pattern for pattern in patterns if _matches(pattern, repository))
    return max(matching, key=_get_specificity, default="")


def _matches(pattern: str, repository: str) -> bool:
    if pattern.startswith(SUBDOMAIN_PREFIX):
        host, _ = _split_port(repository.partition("/")[0])
        return host.endswith(pattern.removeprefix("*").removesuffix("/*"))
    if pattern.endswith("*"):
        return pattern != CATCH_ALL and repository.startswith(pattern[:-1])
    return repository == pattern


def _get_specificity(pattern: str) -> tuple[bool, bool, int]:
    return not pattern.endswith("*"), not pattern.startswith(SUBDOMAIN_PREFIX), len(pattern)
