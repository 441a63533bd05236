"""Admission checks for the label `skep.http.certificate` and the secrets that it names.

A change to a service or a secret is rejected if it would leave a host name without a usable TLS
certificate, or would replace a working certificate with one that clients reject.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from manager.gateway.core.certificate_secrets import (
    SecretCertificate,
    load_replaced_bundle,
    load_secret_certificate,
)
from manager.gateway.core.certificates import list_https_services, may_refer_to
from manager.gateway.core.pem import CertificateBundle
from manager.gateway.core.usability import (
    find_regression,
    list_caveats,
    list_defects,
    list_downgrades,
)
from manager.gateway.core.wildcards import is_wildcard, load_wildcards
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.specs_in_use import specs_in_use
from skep.api.behavior_changes.v0_4 import MISSING_INTERMEDIATES
from skep.api.errors import InvalidArgument
from skep.api.labels.certificate import CertificateSettings, get_certificate_settings
from skep.api.labels.table.cluster import ACME_DNS
from skep.api.labels.table.http import HTTP_CERTIFICATE, HTTP_TARGET_PORT
from skep.api.types.services import ServiceSpec


def check_certificate(tx: Transaction, spec: ServiceSpec, stored: Service | None) -> list[str]:
    """Validate the certificate that a service spec refers to, and return any warnings.

    `stored` is the service before the update, or None if it is being created.

    Errors:  InvalidSpec if the secrets hold no valid certificate for the spec's host names.
    """
    settings = get_certificate_settings(spec.Labels)
    warnings = list(_iter_precedence_warnings(tx, spec, stored))
    if settings is None:
        return warnings
    if settings.is_acme:
        _check_wildcard_hosts(tx, settings, stored)
        return warnings
    certificate = load_secret_certificate(tx, spec, settings)
    # Older releases did not validate the label. An unchanged label must not block updates.
    is_label_changed = stored is None or get_certificate_settings(stored.spec.Labels) != settings
    if certificate.bundle is None and is_label_changed:
        raise HTTP_CERTIFICATE.error(certificate.error_message)
    replaced = _load_current_bundle(tx, stored, settings) if stored and is_label_changed else None
    if regression := _describe_regression(tx, certificate, replaced):
        raise HTTP_CERTIFICATE.error(regression)
    return warnings + _list_certificate_warnings(certificate, replaced, tx.now_ns)


def check_certificate_secret(tx: Transaction, secret: Secret) -> tuple[list[str], list[str]]:
    """Validate a new or rotated secret against the services that use it as their certificate.

    Returns the names of these services, and a list of warnings.

    Errors:  InvalidArgument if a service would lose its certificate.
    """
    service_names, warnings = [], []
    services = tx.services.by(label=HTTP_TARGET_PORT.name)
    for service, certificate in _iter_service_certificates(tx, services, secret):
        if secret.spec.Name not in certificate.secret_names:
            continue
        replaced = load_replaced_bundle(tx, certificate, secret)
        if certificate.bundle is None:
            problem = certificate.error_message
        else:
            problem = _describe_regression(tx, certificate, replaced)
        if problem:
            raise InvalidArgument(
                f"service '{service.spec.Name}' cannot use this content for HTTPS: {problem}"
            )
        service_names.append(service.spec.Name)
        warnings += _list_certificate_warnings(certificate, replaced, tx.now_ns)
    return service_names, list(dict.fromkeys(warnings))


def list_services_using_certificate(tx: Transaction, secret: Secret) -> list[str]:
    """Return the names of the services whose TLS certificate or key is stored in `secret`."""
    return [
        service.spec.Name
        for service, certificate in _iter_service_certificates(tx, tx.services, secret)
        if secret.id in certificate.secret_ids or secret.spec.Name in certificate.secret_names
    ]


def _check_wildcard_hosts(
    tx: Transaction, settings: CertificateSettings, stored: Service | None
) -> None:
    """Reject a new wildcard host name for which no ACME certificate is ordered."""
    old = get_certificate_settings(stored.spec.Labels) if stored else None
    allowed = {*load_wildcards(tx), *(old.hosts if old and old.is_acme else ())}
    for host in settings.hosts:
        if is_wildcard(host) and host not in allowed:
            raise HTTP_CERTIFICATE.error(
                f"acme cannot get a certificate for the wildcard {host}: list host names, or put a "
                f"certificate into a secret, or add the wildcard to the swarm's {ACME_DNS}"
            )


def _iter_service_certificates(
    tx: Transaction, services: Iterable[Service], secret: Secret
) -> Iterator[tuple[Service, SecretCertificate]]:
    """Yield each service that may refer to `secret`, together with its loaded certificate.

    A service is yielded once per spec in use, which includes its rollback spec.
    """
    for service in services:
        for spec in specs_in_use(tx, service):
            settings = get_certificate_settings(spec.Labels)
            if settings is not None and may_refer_to(settings, secret):
                yield service, load_secret_certificate(tx, spec, settings)


def _load_current_bundle(
    tx: Transaction, service: Service, new: CertificateSettings
) -> CertificateBundle | None:
    """Return the secret-backed certificate that currently serves any of the hosts in `new`."""
    settings = get_certificate_settings(service.spec.Labels)
    if settings is None or settings.is_acme or set(settings.hosts).isdisjoint(new.hosts):
        return None
    return load_secret_certificate(tx, service.spec, settings).bundle


def _describe_regression(
    tx: Transaction, certificate: SecretCertificate, replaced: CertificateBundle | None
) -> str:
    if replaced is None or certificate.bundle is None:
        return ""
    needs_chain = not is_change_disabled(tx, MISSING_INTERMEDIATES)
    reason = find_regression(replaced, certificate.bundle, tx.now_ns, needs_full_chain=needs_chain)
    return reason and (
        f"the certificate in {certificate.location} {reason}, and would replace one that works"
    )


def _list_certificate_warnings(
    certificate: SecretCertificate, replaced: CertificateBundle | None, now_ns: int
) -> list[str]:
    if certificate.error_message or (bundle := certificate.bundle) is None:
        return [certificate.describe_error()]
    reasons = [*list_defects(bundle, now_ns), *list_caveats(bundle)]
    if replaced is not None:
        reasons += list_downgrades(replaced, bundle)
    return [f"the certificate in {certificate.location} {reason}" for reason in reasons]


def _iter_precedence_warnings(
    tx: Transaction, spec: ServiceSpec, stored: Service | None
) -> Iterator[str]:
    """Yield a warning for each host name on which the spec's certificate is ignored.

    If several services share a host name, the certificate of the oldest service is served.
    """
    settings = get_certificate_settings(spec.Labels)
    for host in () if settings is None else settings.hosts:
        for oldest in list_https_services(tx, host)[:1]:
            is_older = stored is None or oldest.meta.created_ns < stored.meta.created_ns
            if is_older and _get_secret_names(tx, oldest.spec) != _get_secret_names(tx, spec):
                yield (
                    f"label {HTTP_CERTIFICATE} has no effect on {host}: a host name has one "
                    f"certificate, and the older service '{oldest.spec.Name}' decides it"
                )


def _get_secret_names(tx: Transaction, spec: ServiceSpec) -> tuple[str, ...]:
    """Return the full names of the secrets that hold a spec's certificate; empty for ACME."""
    settings = get_certificate_settings(spec.Labels)
    if settings is None or settings.is_acme:
        return ()
    return load_secret_certificate(tx, spec, settings).secret_names
