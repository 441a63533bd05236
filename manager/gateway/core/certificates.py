"""Select the TLS certificate of each host name, and find the routes that a change affects.

A host name has a single certificate, even if several services share the name under different paths.
The oldest service with the label `skep.http.certificate` takes precedence.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct
from msgspec.structs import replace

from api.engineless import has_engine
from api.types.gateway import HostCertificate, HttpRoute
from api.types.services import ServiceSpec
from manager.core.content_names import name_in_references
from manager.core.dispatcher.node_status import is_live
from manager.core.objects.certificate import (
    ACCOUNT_ID,
    AcmeAccount,
    Certificate,
    IssuedCertificate,
    certificate_id,
)
from manager.core.objects.secret import Secret
from manager.core.objects.service import Service
from manager.core.store.apply import StoreEvent
from manager.core.store.command import Action
from manager.core.store.query import View
from manager.core.store.transaction import Transaction
from manager.gateway.core.certificate_label import (
    ACME,
    CERTIFICATE,
    CertificateSource,
    certificate_source,
    host_names,
)
from manager.gateway.core.certificate_secrets import load_certificate
from manager.gateway.core.networks import host_network
from manager.gateway.core.pem import Bundle


class ServedCertificate(Struct, frozen=True):
    """The certificate that nodes present for a host name. origin: `acme` or `secret NAME`."""

    origin: str
    content: Bundle | IssuedCertificate


def https_services(state: View | Transaction, host: str) -> list[Service]:
    """Return the services that configure a certificate for a host name, oldest first."""
    return sorted(state.services.by(https_host=host), key=lambda service: service.meta.created_ns)


def uses_acme(view: View, host: str) -> bool:
    """Return whether the certificate of a host name must come from the ACME CA."""
    services = https_services(view, host)
    source = certificate_source(services[0].spec.Labels) if services else None
    return source is not None and source.is_acme


def last_change_ns(view: View, host: str) -> int | None:
    """Return when a service with this ACME host name last changed; None if there is none."""
    if not uses_acme(view, host):
        return None
    return max(service.meta.updated_ns for service in https_services(view, host))


def has_gateways(view: View, host: str) -> bool:
    """Return whether the gateway of each live node is on the networks of a host name's routes."""
    ingress_id = next((network.id for network in view.networks if network.spec.Ingress), "")
    needed = {host_network(view, service, ingress_id) for service in view.services.by(host=host)}
    return all(
        needed <= {network.network_id for network in node.gateway_networks}
        for node in view.nodes
        if is_live(node) and has_engine(node.description)
    )


def served_certificate(view: View, host: str) -> ServedCertificate | None:
    """Return the certificate of a host name; None if the host is served over plain HTTP."""
    for spec, source in _iter_sources(https_services(view, host)):
        if source.is_acme:
            stored = view.certificates.get(certificate_id(host))
            if stored is not None and stored.issued is not None:
                return ServedCertificate(ACME, stored.issued)
        elif host in source.hosts:
            secret = load_certificate(view, spec, source)
            if secret.bundle is not None:
                return ServedCertificate(secret.origin, secret.bundle)
    return None


def with_certificates(view: View, route: HttpRoute) -> HttpRoute:
    """Return a route with the certificates of its hosts, and the thumbprint for ACME challenges."""
    hosts = dict.fromkeys(rule.name for rule in route.hosts)
    names_by_pem: dict[bytes, list[str]] = {}
    for host in hosts:
        if (served := served_certificate(view, host)) is not None:
            names_by_pem.setdefault(served.content.pem, []).append(host)
    account = view.acme_accounts.get(ACCOUNT_ID)
    needs_acme = any(uses_acme(view, host) for host in hosts)
    return replace(
        route,
        certificates=tuple(
            HostCertificate(names=tuple(names), pem=pem) for pem, names in names_by_pem.items()
        ),
        acme_thumbprint=account.thumbprint if account and needs_acme else "",
    )


def affected_services(view: View, event: StoreEvent) -> Iterable[Service]:
    """Return the services whose certificates or ACME thumbprint a store event may affect."""
    hosts = set(_affected_hosts(view, event))
    return {
        service.id: service for host in hosts for service in view.services.by(host=host)
    }.values()


def _affected_hosts(view: View, event: StoreEvent) -> Iterator[str]:
    old = None if event.action is Action.REMOVE else event.old
    match event.object:
        case Certificate() as certificate if old is None or old.issued != certificate.issued:
            yield certificate.host
        case AcmeAccount():
            for service in view.services.by(label=CERTIFICATE):
                yield from host_names(service.spec.Labels)
        case Secret() as secret:
            for _, source in _iter_sources(view.services.by(label=CERTIFICATE)):
                if may_refer_to(source, secret):
                    yield from source.hosts
        case Service() as service:
            if old is None or old.spec != service.spec or old.is_removed != service.is_removed:
                for _, source in _iter_sources([service] if old is None else [old, service]):
                    yield from source.hosts


def may_refer_to(source: CertificateSource, secret: Secret) -> bool:
    """Return whether a source may refer to a secret's version, with or without a stack prefix."""
    suffixes = tuple(name.lower() for name in source.secrets)
    return any(n.lower().endswith(suffixes) for n in (secret.spec.Name, name_in_references(secret)))


def _iter_sources(services: list[Service]) -> Iterator[tuple[ServiceSpec, CertificateSource]]:
    """Yield the current sources, then the previous specs' (used until ACME first issues)."""
    for spec in (
        *(service.spec for service in services),
        *(service.previous_spec for service in services),
    ):
        if spec is not None and (source := certificate_source(spec.Labels)) is not None:
            yield spec, source
