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
from manager.gateway.core.wildcards import (
    is_wildcard,
    is_zones_secret,
    list_covering_wildcards,
    list_possible_wildcards,
    load_wildcards,
)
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
from manager.state.objects.cluster import Cluster
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_live
from manager.state.queries.secret_versions import get_original_name
from skep.api.labels.certificate import (
    CertificateSettings,
    get_certificate_settings,
    list_host_names,
)
from skep.api.labels.table.cluster import ACME_DNS
from skep.api.labels.table.http import ACME, HTTP_CERTIFICATE
from skep.api.types.networking.gateway import HostCertificate, HttpRoute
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


def list_https_hosts(view: View) -> list[str]:
    """Return the host names of all services that configure a certificate."""
    services = view.services.by(label=HTTP_CERTIFICATE.name)
    return sorted({host for service in services for host in list_host_names(service.spec.Labels)})


def uses_acme(view: View, host: str) -> bool:
    """Return whether the certificate of a host name must come from the ACME CA."""
    services = list_https_services(view, host)
    settings = get_certificate_settings(services[0].spec.Labels) if services else None
    return settings is not None and settings.is_acme


def get_acme_service_update_ns(view: View, host: str) -> int | None:
    """Return the latest update time of the services that use an ACME certificate for `host`.

    Returns None if the host name needs no ACME certificate of its own. A configured wildcard
    needs no service, and has the time 0.
    """
    if is_wildcard(host):
        return 0 if host in load_wildcards(view) else None
    if not uses_acme(view, host) or find_ordered_name(view, host) != host:
        return None
    return max(service.meta.updated_ns for service in list_https_services(view, host))


def find_ordered_name(view: View, host: str) -> str:
    """Return the name whose orders provide a host name's ACME certificate: a wildcard, or itself.

    A name that already has a certificate keeps renewing it while the wildcard's first order fails,
    so that a mistake in the zones takes no site down.
    """
    if not (wildcards := list_covering_wildcards(view, host)):
        return host
    if issued_wildcard := next((name for name in wildcards if get_issued(view, name)), None):
        return issued_wildcard
    stored = view.unfiltered.certificates.get(certificate_id(wildcards[0]))
    return host if stored and stored.failure and get_issued(view, host) else wildcards[0]


def get_issued(view: View, name: str) -> IssuedCertificate | None:
    """Return the certificate that was last issued for exactly this host name or wildcard."""
    stored = view.unfiltered.certificates.get(certificate_id(name))
    return stored.issued if stored else None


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
            # A wildcard that is no longer configured serves until the name has its own certificate.
            for name in (find_ordered_name(view, host), host, *list_possible_wildcards(host)):
                if (issued := get_issued(view, name)) is not None:
                    return ServedCertificate(ACME, issued)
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
    needs_acme = any(uses_acme(view, host) and not is_wildcard(host) for host in hosts)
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
            if is_wildcard(certificate.host):
                hosts = list_https_hosts(view)
                yield from (h for h in hosts if certificate.host in list_possible_wildcards(h))
        case _ if _affects_all_hosts(view, event):
            yield from list_https_hosts(view)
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


def _affects_all_hosts(view: View, event: StoreEvent) -> bool:
    match event.object:
        case Cluster() as cluster if event.old is not None:
            return ACME_DNS.read(cluster.spec.Labels) != ACME_DNS.read(event.old.spec.Labels)
        case Secret() as secret:
            return is_zones_secret(view, secret)
    return isinstance(event.object, AcmeAccount)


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
