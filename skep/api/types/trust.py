"""The image trust policy, which maps repositories to signers, and its verdicts."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from skep.api.types.signers import Signer


class TrustMode(StrEnum):
    """The treatment of an image without an accepted signature. The strictest mode is first."""

    REFUSE = "refuse"
    WARN = "warn"
    ALLOW = "allow"
    """Allow images that were pulled from the rule's repositories."""
    ALLOW_LOCAL = "allow-local"
    """Also allow images that were built, loaded or tagged with such a name."""

    @property
    def needs_signature(self) -> bool:
        """Whether images are verified in this mode."""
        return self in (TrustMode.REFUSE, TrustMode.WARN)


class TrustRule(Struct, frozen=True, kw_only=True):
    """The signers of some repositories; a signature of any one suffices.

    Repositories: names, prefixes that end with `*`, `*.DOMAIN/*`, or `*` for all others.
    Signers: names of the policy's signers.
    """

    Repositories: list[str]
    Signers: list[str] = field(default_factory=list)
    Mode: TrustMode = TrustMode.REFUSE


class TrustPolicy(Struct, frozen=True, kw_only=True):
    """Signers and rules. The rule with the most specific pattern applies to an image."""

    Signers: list[Signer] = field(default_factory=list)
    Rules: list[TrustRule] = field(default_factory=list)

    @property
    def has_keyless_signer(self) -> bool:
        """Whether the policy needs the library `sigstore`."""
        return any(signer.Keyless for signer in self.Signers)


class TrustPolicyResponse(Struct, frozen=True, kw_only=True):
    """The result of applying a policy. Warnings name the services and nodes that it affects."""

    IsChanged: bool
    Warnings: list[str] = field(default_factory=list)


class ImageVerdict(Struct, frozen=True, kw_only=True):
    """The policy's decision about an image in a registry.

    Rule: the pattern that matches the repository; "" if none does.
    Signers: the signers that the rule accepts.
    Digest, SignedBy, Identity: set if a signature was accepted.
    Problem: the reason why none was accepted.
    """

    Image: str
    Repository: str
    Rule: str
    Mode: TrustMode
    Signers: list[str]
    IsAllowed: bool
    Digest: str = ""
    SignedBy: str = ""
    Identity: str = ""
    Problem: str = ""
