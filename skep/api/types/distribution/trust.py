"""The image trust policy, which maps repositories to signers, and its verdicts."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field


class CosignSigner(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A signer with a cosign key pair. PublicKey is in PEM, as in `cosign.pub`."""

    PublicKey: str


class SigstoreInstance(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The source of a Sigstore instance's trusted root; by default, the public instance.

    TUFMirror, TUFRoot: the URL of a TUF repository, and the text of its initial `root.json`. A
    mirror of the public instance needs no TUFRoot.
    TrustedRoot: the text of a `trusted_root.json`, in place of TUF.
    """

    TUFMirror: str = ""
    TUFRoot: str = ""
    TrustedRoot: str = ""


class KeylessSigner(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An OIDC identity that signs with cosign and a short-lived certificate.

    Issuer is required, as is either Identity or IdentityPattern. The pattern uses RE2 syntax, and
    must match the whole identity.
    """

    Issuer: str = ""
    Identity: str = ""
    IdentityPattern: str = ""
    Sigstore: SigstoreInstance = field(default_factory=SigstoreInstance)


class NotationSigner(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Signers that use Notation with X.509 certificates.

    Certificates: the trusted authorities, in PEM.
    Identities: subjects such as `C=US, ST=WA, O=Example`, or `*` alone for any subject.
    RevocationLists: CRLs of the authorities, in PEM.
    SkipRevocation: do not require a CRL for a certificate that names a revocation service.
    """

    Certificates: str
    Identities: list[str] = field(default_factory=list)
    RevocationLists: str = ""
    SkipRevocation: bool = False


class Signer(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A named signer. Exactly one of Cosign, Keyless and Notation is set.

    Annotations: key-value pairs that a signature must have (`cosign sign -a`, `notation sign -m`).
    """

    Name: str = ""
    Cosign: CosignSigner | None = None
    Keyless: KeylessSigner | None = None
    Notation: NotationSigner | None = None
    Annotations: dict[str, str] = field(default_factory=dict)


class TrustMode(StrEnum):
    """How to handle an image without an accepted signature. The strictest mode is first."""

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
    """The trusted signers for a set of repositories; one signature from any of them suffices.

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
        """Whether the policy has a keyless signer, and so needs the `sigstore` library."""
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
    Problem: why no signature was accepted.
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
