"""Select the TLS certificate of each host name, and find the routes that a change affects.

A host name has a single certificate, even if several services share the name under different paths.
The oldest service with the label `skep.http.certificate` takes precedence.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct
from msgspec.structs import replace

from manager.allocator.core.gateway_networks import select_host_route_network
from manager.gateway.core.certificate_secrets import load_secret_certificate
from manager.gateway.core.pem import CertificateBundle
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.certificate import (
    ACCOUNT_ID,
    AcmeAccount,
    Certificate,
    IssuedCertificate,
    certificate_id,
)
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_live
from manager.state.queries.secret_versions import get_original_name
from skep.api.labels.certificate import (
    CertificateSettings,
    get_certificate_settings,
    list_host_names,
)
from skep.api.labels.table.http import ACME, HTTP_CERTIFICATE
from skep.api.types.gateway import HostCertificate, HttpRoute
from skep.api.types.nodes import has_engine
from skep.api.types.services import ServiceSpec


class ServedCertificate(Struct, frozen=True):
    """The certificate that the nodes present for a host name.

    location: where the certificate comes from, as shown to users: `acme` or `secret NAME`.
    bundle: the certificate chain and its private key.
    """

    location: str
    bundle: CertificateBundle | IssuedCertificate


def list_https_services(state: View | Transaction, host: str) -> list[Service]:
    """Return the services that configure a certificate for a host name, oldest first."""
    return sorted(state.services.by(https_host=host), key=lambda service: service.meta.created_ns)


def uses_acme(view: View, host: str) -> bool:
    """Return whether the certificate of a host name must come from the ACME CA."""
    services = list_https_services(view, host)
    settings = get_certificate_settings(services[0].spec.Labels) if services else None
    return settings is not None and settings.is_acme


def get_acme_service_update_ns(view: View, host: str) -> int | None:
    """Return the latest update time of the services that use an ACME certificate for `host`.

    Returns None if the host name does not use ACME.
    """
    if not uses_acme(view, host):
        return None
    return max(service.meta.updated_ns for service in list_https_services(view, host))


def are_gateways_attached(view: View, host: str) -> bool:
    """Return whether every live node's HTTP gateway can reach the services behind `host`.

    This requires the gateway to be attached to the overlay network of each of these services.
    """
    ingress_id = next((network.id for network in view.networks if network.spec.Ingress), "")
    required_networks = {
        select_host_route_network(view, service, ingress_id)
        for service in view.services.by(host=host)
    }
    return all(
        required_networks <= {network.network_id for network in node.gateway_networks}
        for node in view.nodes
        if is_live(node) and has_engine(node.description)
    )


def select_certificate(view: View, host: str) -> ServedCertificate | None:
    """Return the certificate of a host name; None if the host is served over plain HTTP."""
    for spec, settings in _iter_certificate_settings(list_https_services(view, host)):
        if settings.is_acme:
            acme_certificate = view.unfiltered.certificates.get(certificate_id(host))
            if acme_certificate is not None and acme_certificate.issued is not None:
                return ServedCertificate(ACME, acme_certificate.issued)
        elif host in settings.hosts:
            certificate = load_secret_certificate(view, spec, settings)
            if certificate.bundle is not None:
                return ServedCertificate(certificate.location, certificate.bundle)
    return None


def with_certificates(view: View, route: HttpRoute) -> HttpRoute:
    """Return a copy of the route with the certificates of its host names.

    If any host name uses ACME, the copy also has the thumbprint of the ACME account key, which the
    gateway needs to respond to HTTP-01 challenges.
    """
    hosts = dict.fromkeys(rule.name for rule in route.hosts)
    names_by_pem: dict[bytes, list[str]] = {}
    for host in hosts:
        if (served := select_certificate(view, host)) is not None:
            names_by_pem.setdefault(served.bundle.pem, []).append(host)
    account = view.acme_accounts.get(ACCOUNT_ID)
    needs_acme = any(uses_acme(view, host) for host in hosts)
    return replace(
        route,
        certificates=tuple(
            HostCertificate(names=tuple(names), pem=pem) for pem, names in names_by_pem.items()
        ),
        acme_thumbprint=account.thumbprint if account and needs_acme else "",
    )


def find_affected_services(view: View, event: StoreEvent) -> Iterable[Service]:
    """Return the services whose certificates or ACME thumbprint a store event may affect."""
    hosts = set(_iter_affected_hosts(view, event))
    return {
        service.id: service for host in hosts for service in view.services.by(host=host)
    }.values()


def _iter_affected_hosts(view: View, event: StoreEvent) -> Iterator[str]:
    previous = None if event.action is Action.REMOVE else event.old
    match event.object:
        case Certificate() as certificate if (
            previous is None or previous.issued != certificate.issued
        ):
            yield certificate.host
        case AcmeAccount():
            for service in view.services.by(label=HTTP_CERTIFICATE.name):
                yield from list_host_names(service.spec.Labels)
        case Secret() as secret:
            services = view.services.by(label=HTTP_CERTIFICATE.name)
            for _, settings in _iter_certificate_settings(services):
                if may_refer_to(settings, secret):
                    yield from settings.hosts
        case Service() as service:
            if (
                previous is None
                or previous.spec != service.spec
                or previous.is_removed != service.is_removed
            ):
                services = [service] if previous is None else [previous, service]
                for _, settings in _iter_certificate_settings(services):
                    yield from settings.hosts


def may_refer_to(settings: CertificateSettings, secret: Secret) -> bool:
    """Return whether the settings may refer to `secret`, which can be a rotated version.

    Names are compared by suffix, because a stack prefixes the names of its secrets.
    """
    suffixes = tuple(name.lower() for name in settings.secrets)
    names = secret.spec.Name, get_original_name(secret)
    return any(name.lower().endswith(suffixes) for name in names)


def _iter_certificate_settings(
    services: list[Service],
) -> Iterator[tuple[ServiceSpec, CertificateSettings]]:
    """Yield the certificate settings of each current spec, then of each previous spec.

    After a service switches to ACME, its previous certificate is served until the CA issues the
    first one.
    """
    for spec in (
        *(service.spec for service in services),
        *(service.previous_spec for service in services),
    ):
        if spec is not None and (settings := get_certificate_settings(spec.Labels)) is not None:
            yield spec, settings
