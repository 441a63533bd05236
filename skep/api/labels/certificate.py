"""Parse the label `skep.http.certificate`: `acme`, one secret, or two secrets as `CERT,KEY`."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.http import http_settings
from skep.api.labels.table.http import ACME, HTTP_CERTIFICATE, HTTP_HOST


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
    if not HTTP_CERTIFICATE.is_set(labels):
        return None
    hosts, secrets = list_host_names(labels), HTTP_CERTIFICATE.parse(labels)
    if not hosts:
        raise HTTP_CERTIFICATE.error(f"it needs valid names in {HTTP_HOST}")
    for host in () if secrets else hosts:
        _check_acme_host(host)
    return CertificateSettings(hosts, secrets)


def _check_acme_host(host: str) -> None:
    if host.rpartition(".")[2].isdecimal():
        raise HTTP_CERTIFICATE.error(
            f"{ACME} cannot get a certificate for the IP address {host}: list host names, or put a "
            "certificate into a secret",
        )
