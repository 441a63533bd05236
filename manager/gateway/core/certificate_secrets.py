"""Load TLS certificates from swarm secrets.

The label `skep.http.certificate` refers to secrets by name instead of by id, so a rotated secret
takes effect without a service update.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from itertools import product
from typing import Final

from msgspec import Struct

from manager.gateway.core.pem import CertificateBundle, KeyMismatch, UnusablePem, read_bundle
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import NO_DATA_REASON, Secret
from manager.state.queries.secret_versions import find_secret, list_versions
from skep.api.labels.certificate import CertificateSettings
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS, to_api_time

_MAX_LISTED_NAMES: Final = 5


class SecretCertificate(Struct, frozen=True, kw_only=True):
    """The result of loading a certificate from a service's secrets.

    bundle: the certificate chain and its private key; None if the secrets are unusable.
    secret_ids: the ids of the secret versions that `bundle` was loaded from.
    error_message: why the newest versions are unusable. `bundle` may then come from older ones.
    """

    secret_names: tuple[str, ...]
    bundle: CertificateBundle | None = None
    secret_ids: tuple[str, ...] = ()
    error_message: str = ""

    @property
    def location(self) -> str:
        """The secrets that hold the certificate, as `secret NAME`, for use in messages."""
        return f"secret {','.join(self.secret_names)}"

    def describe_error(self) -> str:
        """Describe the error, and mention if the previous certificate is still served."""
        if self.bundle is None:
            return self.error_message
        return (
            f"{self.error_message}; the previous certificate serves until both secrets are rotated"
        )


def format_time(time_ns: int) -> str:
    """Return a time in RFC 3339, in whole seconds."""
    return to_api_time(time_ns - time_ns % SECOND_NS)


def describe_validity_error(bundle: CertificateBundle, now_ns: int) -> str:
    """Return a message if the certificate has expired or is not yet valid, and "" otherwise."""
    if now_ns >= bundle.not_after_ns:
        return f"expired at {format_time(bundle.not_after_ns)}"
    if now_ns < bundle.not_before_ns:
        return f"is not valid before {format_time(bundle.not_before_ns)}"
    return ""


def load_secret_certificate(
    state: View | Transaction, spec: ServiceSpec, settings: CertificateSettings
) -> SecretCertificate:
    """Load the certificate from the secrets that `settings` names.

    A certificate and a key in separate secrets cannot be rotated atomically. While their newest
    versions do not match, the previous version of either secret stays in use.
    """
    latest_versions = []
    for name in settings.secrets:
        secret = find_secret(state, spec.Labels, name)
        if secret is None:
            return SecretCertificate(
                secret_names=settings.secrets, error_message=f"secret not found: {name}"
            )
        latest_versions.append(secret)
    names = tuple(secret.spec.Name for secret in latest_versions)
    result = _read_bundle(latest_versions, settings.hosts)
    if isinstance(result, CertificateBundle):
        return SecretCertificate(
            secret_names=names, bundle=result, secret_ids=_list_ids(latest_versions)
        )
    error_message = f"secret {','.join(names)} {result}"
    if isinstance(result, KeyMismatch) and len(latest_versions) > 1:
        choices = [_find_last_two_versions(state, secret) for secret in latest_versions]
        for pair in product(*choices):
            if isinstance(previous_bundle := _read_bundle(pair, settings.hosts), CertificateBundle):
                return SecretCertificate(
                    secret_names=names,
                    bundle=previous_bundle,
                    secret_ids=_list_ids(pair),
                    error_message=error_message,
                )
    return SecretCertificate(secret_names=names, error_message=error_message)


def load_replaced_bundle(
    state: View | Transaction, certificate: SecretCertificate, changed: Secret
) -> CertificateBundle | None:
    """Return the bundle that was served before the secret was rotated to version `changed`."""
    choices = [list_versions(state.secrets, name)[:-3:-1] for name in certificate.secret_names]
    for secrets in product(*choices):
        is_older = changed.id not in _list_ids(secrets)
        if is_older and isinstance(bundle := _read_bundle(secrets, ()), CertificateBundle):
            return bundle
    return None


def _list_ids(secrets: Sequence[Secret]) -> tuple[str, ...]:
    return tuple(secret.id for secret in secrets)


def _find_last_two_versions(state: View | Transaction, newest: Secret) -> list[Secret]:
    return list_versions(state.unfiltered.secrets, newest.spec.Name)[:-3:-1]


def _read_bundle(
    secrets: Sequence[Secret], hosts: Sequence[str]
) -> CertificateBundle | UnusablePem:
    """Parse the secrets and verify that the certificate covers `hosts`. Errors are returned."""
    if not all(secret.spec.Data for secret in secrets):
        return UnusablePem(NO_DATA_REASON)
    result = _parse_pem(*(secret.spec.Data for secret in secrets))
    if isinstance(result, CertificateBundle) and (
        missing := [h for h in hosts if not result.covers(h)]
    ):
        names = (
            ", ".join(ascii(name)[1:-1] for name in result.names[:_MAX_LISTED_NAMES]) or "no name"
        )
        more = " and others" if len(result.names) > _MAX_LISTED_NAMES else ""
        return UnusablePem(f"has a certificate for {names}{more}, not for {missing[0]}")
    return result


@lru_cache(maxsize=1024)
def _parse_pem(*texts: bytes) -> CertificateBundle | UnusablePem:
    """Parse PEM data. Cached, because routes are recomputed for every node on every change."""
    try:
        return read_bundle(*texts)
    except UnusablePem as error:
        return type(error)(str(error))  # a copy, so that the cache holds no traceback
