"""Reject changes of services and secrets that would leave a host name without its certificate."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from api.errors import InvalidArgument
from api.types.services import ServiceSpec
from manager.core.objects.secret import Secret
from manager.core.objects.service import Service
from manager.core.specs_in_use import specs_in_use
from manager.core.store.transaction import Transaction
from manager.gateway.core.certificate_label import CERTIFICATE, certificate_source
from manager.gateway.core.certificate_secrets import (
    SecretCertificate,
    describe_invalidity,
    load_certificate,
)
from manager.gateway.core.certificates import https_services, may_refer_to
from manager.gateway.core.labels import PORT, label_error


def check_certificate(tx: Transaction, spec: ServiceSpec, stored: Service | None) -> list[str]:
    """Reject a spec whose secrets hold no valid certificate for its hosts; return warnings.

    Errors:  InvalidSpec.
    """
    source = certificate_source(spec.Labels)
    warnings = list(_describe_shared_hosts(tx, spec, stored))
    if source is None or source.is_acme:
        return warnings
    certificate = load_certificate(tx, spec, source)
    # Older releases did not validate the label. An unchanged label must not block updates.
    is_new = stored is None or certificate_source(stored.spec.Labels) != source
    if certificate.bundle is None and is_new:
        raise label_error(CERTIFICATE, certificate.problem)
    return warnings + _describe_problems(certificate, tx.now_ns)


def check_certificate_secret(tx: Transaction, secret: Secret) -> tuple[list[str], list[str]]:
    """Validate a newly stored secret; return the services that use it for HTTPS, and warnings.

    Errors:  InvalidArgument if a service would lose its certificate.
    """
    services, warnings = [], []
    for service, certificate in _iter_uses(tx, tx.services.by(label=PORT), secret):
        if secret.spec.Name not in certificate.names:
            continue
        if certificate.bundle is None:
            raise InvalidArgument(
                f"service '{service.spec.Name}' cannot use this content for HTTPS: "
                f"{certificate.problem}"
            )
        services.append(service.spec.Name)
        warnings += _describe_problems(certificate, tx.now_ns)
    return services, list(dict.fromkeys(warnings))


def certificate_users(tx: Transaction, secret: Secret) -> list[str]:
    """Return the names of the services that need a secret for HTTPS."""
    return [
        service.spec.Name
        for service, certificate in _iter_uses(tx, tx.services, secret)
        if secret.id in certificate.secret_ids or secret.spec.Name in certificate.names
    ]


def _iter_uses(
    tx: Transaction, services: Iterable[Service], secret: Secret
) -> Iterator[tuple[Service, SecretCertificate]]:
    for service in services:
        for spec in specs_in_use(tx, service):
            source = certificate_source(spec.Labels)
            if source is not None and may_refer_to(source, secret):
                yield service, load_certificate(tx, spec, source)


def _describe_problems(certificate: SecretCertificate, now_ns: int) -> list[str]:
    if certificate.problem or certificate.bundle is None:
        return [certificate.describe_problem()]
    invalidity = describe_invalidity(certificate.bundle, now_ns)
    return [f"the certificate in {certificate.origin} {invalidity}"] if invalidity else []


def _describe_shared_hosts(
    tx: Transaction, spec: ServiceSpec, stored: Service | None
) -> Iterator[str]:
    """Yield a warning for each host name where an older service's certificate takes precedence."""
    source = certificate_source(spec.Labels)
    for host in () if source is None else source.hosts:
        for other in https_services(tx, host)[:1]:
            is_older = stored is None or other.meta.created_ns < stored.meta.created_ns
            if is_older and _secret_names(tx, other.spec) != _secret_names(tx, spec):
                yield (
                    f"label {CERTIFICATE} has no effect on {host}: a host name has one "
                    f"certificate, and the older service '{other.spec.Name}' decides it"
                )


def _secret_names(tx: Transaction, spec: ServiceSpec) -> tuple[str, ...]:
    source = certificate_source(spec.Labels)
    return () if source is None or source.is_acme else load_certificate(tx, spec, source).names
