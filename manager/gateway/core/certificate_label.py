"""Parse the label `skep.http.certificate`: `acme`, one secret, or two secrets as `CERT,KEY`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from manager.gateway.core.labels import HOST, PREFIX, http_settings
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import SECRET_OR_CONFIG_NAME, label_error, unquote

CERTIFICATE: Final = f"{PREFIX}certificate"
ACME: Final = "acme"


class CertificateSettings(Struct, frozen=True):
    """A service's HTTPS settings.

    hosts: the host names that the certificate must cover.
    secrets: the names of the secrets that hold the certificate and its key; empty for ACME.
    """

    hosts: tuple[str, ...]
    secrets: tuple[str, ...] = ()

    @property
    def is_acme(self) -> bool:
        """Whether the certificates come from the ACME CA."""
        return not self.secrets


def list_host_names(labels: Mapping[str, str]) -> tuple[str, ...]:
    """Return a service's distinct host names, including preview hosts."""
    settings = http_settings(labels)
    return () if settings is None else tuple(dict.fromkeys(rule.name for rule in settings.hosts))


def get_certificate_settings(labels: Mapping[str, str]) -> CertificateSettings | None:
    """Return the HTTPS settings of a stored service; None if the label is absent or invalid."""
    try:
        return parse_certificate_label(labels)
    except InvalidSpec:
        return None


def parse_certificate_label(labels: Mapping[str, str]) -> CertificateSettings | None:
    """Parse a service's HTTPS settings; None if the label is absent. Errors: InvalidSpec."""
    if CERTIFICATE not in labels:
        return None
    hosts, value = list_host_names(labels), unquote(labels[CERTIFICATE])
    if not hosts:
        raise label_error(CERTIFICATE, f"it needs {HOST}, the names that the certificate is for")
    if value.lower() == ACME:
        for host in hosts:
            _check_acme_host(host)
        return CertificateSettings(hosts)
    secrets = tuple(dict.fromkeys(name.strip() for name in value.split(",")))
    if len(secrets) > 2 or not all(map(SECRET_OR_CONFIG_NAME.pattern.fullmatch, secrets)):
        # The message omits the value, which may be a private key pasted by mistake.
        raise label_error(
            CERTIFICATE, f"write {ACME}, the name of a secret, or two names as CERT,KEY"
        )
    return CertificateSettings(hosts, secrets)


def _check_acme_host(host: str) -> None:
    is_wildcard = host.startswith("*.")
    if is_wildcard or host.rpartition(".")[2].isdecimal():
        kind = "wildcard" if is_wildcard else "IP address"
        raise label_error(
            CERTIFICATE,
            f"{ACME} cannot get a certificate for the {kind} {host}: list host names, or put a "
            "certificate into a secret",
        )
