"""The signers that an image trust policy names: keys, OIDC identities and certificates."""

from __future__ import annotations

from msgspec import Struct, field


class CosignSigner(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The holder of a cosign key. PublicKey is in PEM, as in `cosign.pub`."""

    PublicKey: str


class SigstoreInstance(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The source of a Sigstore instance's trusted root; the public instance if all is empty.

    TUFMirror, TUFRoot: the URL of a TUF repository, and the text of its first `root.json`. A
    mirror of the public instance needs no TUFRoot.
    TrustedRoot: the text of a `trusted_root.json`, in place of TUF.
    """

    TUFMirror: str = ""
    TUFRoot: str = ""
    TrustedRoot: str = ""


class KeylessSigner(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An OIDC identity that signs with cosign and a short-lived certificate.

    Issuer is required, and one of Identity and IdentityPattern. The pattern has RE2 syntax, and
    must match the whole identity.
    """

    Issuer: str = ""
    Identity: str = ""
    IdentityPattern: str = ""
    Sigstore: SigstoreInstance = field(default_factory=SigstoreInstance)


class NotationSigner(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The holders of X.509 certificates who sign with Notation.

    Certificates: the trusted authorities, in PEM.
    Identities: subjects such as `C=US, ST=WA, O=Example`, or `*` alone for any subject.
    RevocationLists: CRLs of the authorities, in PEM.
    SkipRevocation: accept a certificate that names a revocation service without asking for its CRL.
    """

    Certificates: str
    Identities: list[str] = field(default_factory=list)
    RevocationLists: str = ""
    SkipRevocation: bool = False


class Signer(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A named signer. Exactly one of Cosign, Keyless and Notation is set.

    Annotations: pairs that a signature must include (`cosign sign -a`, `notation sign -m`).
    """

    Name: str = ""
    Cosign: CosignSigner | None = None
    Keyless: KeylessSigner | None = None
    Notation: NotationSigner | None = None
    Annotations: dict[str, str] = field(default_factory=dict)
