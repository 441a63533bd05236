"""Validate the signers of a trust policy."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, TypeVar
from urllib.parse import urlsplit

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.name_patterns import compile_re2
from skep.api.types.distribution.trust import (
    CosignSigner,
    KeylessSigner,
    NotationSigner,
    Signer,
    SigstoreInstance,
)
from skep.signatures.core.errors import make_printable
from skep.signatures.core.keys import encode_public_key, load_public_key
from skep.signatures.core.notation.chain import load_authorities, load_revocation_lists
from skep.signatures.core.notation.identities import ANY_IDENTITY, parse_identity

T = TypeVar("T")

_MAX_FILE_LENGTH = 128 << 10
_MAX_NAME_LENGTH = 1024
_MAX_ITEMS = 32


def validate_signer(signer: Signer) -> Signer:
    """Return the signer with its keys and certificates in canonical PEM.

    Errors:  InvalidArgument, which names the signer and the field.
    """
    try:
        _check_annotations(signer.Annotations)
        return _validate_kind(signer)
    except InvalidArgument as error:
        message = make_printable(f"invalid signer {signer.Name!r}: {error.message}")
        raise InvalidArgument(message) from None


def _check_annotations(annotations: dict[str, str]) -> None:
    too_long = any(len(name + value) > _MAX_NAME_LENGTH for name, value in annotations.items())
    if len(annotations) > _MAX_ITEMS or "" in annotations or too_long:
        raise InvalidArgument(
            f"Annotations: give at most {_MAX_ITEMS}, each with a name and at most "
            f"{_MAX_NAME_LENGTH} characters"
        )


def _validate_kind(signer: Signer) -> Signer:
    match signer.Cosign, signer.Keyless, signer.Notation:
        case CosignSigner() as cosign, None, None:
            key = _parse_field("PublicKey", cosign.PublicKey, load_public_key)
            return replace(signer, Cosign=CosignSigner(PublicKey=encode_public_key(key)))
        case None, KeylessSigner() as keyless, None:
            return replace(signer, Keyless=_validate_keyless(keyless))
        case None, None, NotationSigner() as notation:
            return replace(signer, Notation=_validate_notation(notation))
    raise InvalidArgument("set exactly one of Cosign, Keyless and Notation")


def _validate_keyless(signer: KeylessSigner) -> KeylessSigner:
    if not signer.Issuer:
        raise InvalidArgument(
            "Issuer is required, because any OIDC provider can claim any identity; an example is "
            "https://token.actions.githubusercontent.com"
        )
    if bool(signer.Identity) == bool(signer.IdentityPattern):
        raise InvalidArgument("set exactly one of Identity and IdentityPattern")
    for name in ("Issuer", "Identity", "IdentityPattern"):
        _parse_field(name, getattr(signer, name), _check_printable, _MAX_NAME_LENGTH)
    if signer.IdentityPattern and compile_re2(signer.IdentityPattern) is None:
        raise InvalidArgument("IdentityPattern: it is not a regular expression in RE2 syntax")
    return replace(signer, Sigstore=_validate_instance(signer.Sigstore))


def _validate_instance(instance: SigstoreInstance) -> SigstoreInstance:
    if instance.TrustedRoot:
        if instance.TUFMirror or instance.TUFRoot:
            raise InvalidArgument("TrustedRoot replaces TUF: remove TUFMirror and TUFRoot")
        root = _parse_field("TrustedRoot", instance.TrustedRoot, _check_trusted_root)
        return SigstoreInstance(TrustedRoot=root)
    if instance.TUFRoot and not instance.TUFMirror:
        raise InvalidArgument("TUFRoot needs TUFMirror, the URL of its repository")
    mirror, root = instance.TUFMirror, instance.TUFRoot
    return SigstoreInstance(
        TUFMirror=mirror and _parse_field("TUFMirror", mirror, _check_mirror, _MAX_NAME_LENGTH),
        TUFRoot=root and _parse_field("TUFRoot", root, _check_tuf_root),
    )


def _validate_notation(signer: NotationSigner) -> NotationSigner:
    authorities = _parse_field("Certificates", signer.Certificates, load_authorities)
    lists = _parse_field("RevocationLists", signer.RevocationLists, load_revocation_lists)
    if not 1 <= len(signer.Identities) <= _MAX_ITEMS:
        raise InvalidArgument(
            f'Identities: list 1 to {_MAX_ITEMS} subjects such as "C=US, ST=WA, O=Example", or '
            '"*" for every certificate of the authorities'
        )
    if signer.Identities != [ANY_IDENTITY]:
        if ANY_IDENTITY in signer.Identities:
            raise InvalidArgument('Identities: "*" includes every subject: list it alone')
        for identity in signer.Identities:
            _parse_field("Identities", identity, parse_identity, _MAX_NAME_LENGTH)
    return replace(signer, Certificates=_to_pem(authorities), RevocationLists=_to_pem(lists))


def _parse_field(
    name: str, text: str, parse: Callable[[str], T], max_length: int = _MAX_FILE_LENGTH
) -> T:
    if len(text) > max_length:
        raise InvalidArgument(f"{name}: it is longer than {max_length} characters")
    try:
        return parse(text)
    except InvalidArgument as error:
        raise InvalidArgument(f"{name}: {error.message}") from None


def _check_printable(text: str) -> None:
    if not text.isprintable() or text != text.strip():
        raise InvalidArgument("remove its control characters and surrounding spaces")


def _check_mirror(url: str) -> str:
    _check_printable(url)
    problem = InvalidArgument("expected an http or https URL without credentials or a query")
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        raise problem from None
    if not is_valid or "@" in parts.netloc or parts.query or parts.fragment:
        raise problem
    return url.rstrip("/")


def _check_tuf_root(text: str) -> str:
    match _decode_object(text):
        case {"signed": {"_type": "root"}, "signatures": [_, *_]}:
            return text.removeprefix("\ufeff")
    raise InvalidArgument("expected the content of the TUF repository's root.json")


def _check_trusted_root(text: str) -> str:
    match _decode_object(text):
        case {
            "mediaType": str(),
            "certificateAuthorities": [_, *_],
            "tlogs": [_, *_],
            "ctlogs": [_, *_],
        }:
            return text.removeprefix("\ufeff")
    raise InvalidArgument(
        "expected the content of a trusted_root.json with certificateAuthorities, tlogs and ctlogs"
    )


def _decode_object(text: str) -> Any:
    try:
        return msgspec.json.decode(text.removeprefix("\ufeff"))
    except (RecursionError, ValueError, msgspec.MsgspecError):
        return None


def _to_pem(items: Iterable[x509.Certificate | x509.CertificateRevocationList]) -> str:
    return "".join(item.public_bytes(Encoding.PEM).decode() for item in items)
