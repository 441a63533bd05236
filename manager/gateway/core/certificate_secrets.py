"""Load TLS certificates from secrets. Labels refer to secrets by name, so rotations apply."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from itertools import product
from typing import Final

from msgspec import Struct

from api.types.services import ServiceSpec
from manager.core.content_names import VERSION_OF
from manager.core.objects.secret import Secret
from manager.core.secret_labels import find_secret
from manager.core.store.query import View
from manager.core.store.transaction import Transaction
from manager.gateway.core.certificate_label import CertificateSource
from manager.gateway.core.pem import Bundle, KeyMismatch, UnusablePem, read_bundle
from process.times import to_api_time

_MAX_LISTED_NAMES: Final = 5


class SecretCertificate(Struct, frozen=True, kw_only=True):
    """A certificate loaded from a service's secrets, with the ids of the secret versions used.

    problem: why the newest versions are unusable. `bundle` may then come from earlier versions.
    """

    names: tuple[str, ...]
    bundle: Bundle | None = None
    secret_ids: tuple[str, ...] = ()
    problem: str = ""

    @property
    def origin(self) -> str:
        """The names of the secrets, formatted for messages."""
        return f"secret {','.join(self.names)}"

    def describe_problem(self) -> str:
        """Describe the problem, and mention if the previous certificate is still served."""
        if self.bundle is None:
            return self.problem
        return f"{self.problem}; the previous certificate serves until both secrets are rotated"


def format_time(time_ns: int) -> str:
    """Return a time in RFC 3339, in whole seconds."""
    return to_api_time(time_ns - time_ns % 10**9)


def describe_invalidity(bundle: Bundle, now_ns: int) -> str:
    """Describe an expired or not yet valid certificate ("expired at …"); "" if it is valid."""
    if now_ns >= bundle.not_after_ns:
        return f"expired at {format_time(bundle.not_after_ns)}"
    if now_ns < bundle.not_before_ns:
        return f"is not valid before {format_time(bundle.not_before_ns)}"
    return ""


def load_certificate(
    state: View | Transaction, spec: ServiceSpec, source: CertificateSource
) -> SecretCertificate:
    """Load the certificate from the secrets that `source` names.

    A certificate and a key in separate secrets cannot be rotated atomically. While their newest
    versions do not match, the previous version of either secret stays in use.
    """
    newest = []
    for name in source.secrets:
        secret = find_secret(state, spec.Labels, name)
        if secret is None:
            return SecretCertificate(names=source.secrets, problem=f"secret not found: {name}")
        newest.append(secret)
    names = tuple(secret.spec.Name for secret in newest)
    result = _read_bundle(newest, source.hosts)
    if isinstance(result, Bundle):
        return SecretCertificate(names=names, bundle=result, secret_ids=_ids(newest))
    problem = f"secret {','.join(names)} {result}"
    if isinstance(result, KeyMismatch) and len(newest) > 1:
        for pair in product(*(_last_two_versions(state, secret) for secret in newest)):
            if isinstance(previous_bundle := _read_bundle(pair, source.hosts), Bundle):
                return SecretCertificate(
                    names=names, bundle=previous_bundle, secret_ids=_ids(pair), problem=problem
                )
    return SecretCertificate(names=names, problem=problem)


def _ids(secrets: Sequence[Secret]) -> tuple[str, ...]:
    return tuple(secret.id for secret in secrets)


def _last_two_versions(state: View | Transaction, newest: Secret) -> list[Secret]:
    older = state.secrets.by(label=f"{VERSION_OF}={newest.spec.Name}")
    older.sort(key=lambda secret: secret.meta.created_ns)
    return [newest, *older[-1:]]


def _read_bundle(secrets: Sequence[Secret], hosts: Sequence[str]) -> Bundle | UnusablePem:
    result = _parse(*(secret.spec.Data for secret in secrets))
    if isinstance(result, Bundle) and (missing := [h for h in hosts if not result.covers(h)]):
        names = (
            ", ".join(ascii(name)[1:-1] for name in result.names[:_MAX_LISTED_NAMES]) or "no name"
        )
        more = " and others" if len(result.names) > _MAX_LISTED_NAMES else ""
        return UnusablePem(f"has a certificate for {names}{more}, not for {missing[0]}")
    return result


@lru_cache(maxsize=1024)
def _parse(*texts: bytes) -> Bundle | UnusablePem:
    """Parse PEM data. Cached, because routes are recomputed for every node on every change."""
    try:
        return read_bundle(*texts)
    except UnusablePem as error:
        return type(error)(str(error))  # a copy, so that the cache holds no traceback
