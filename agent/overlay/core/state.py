"""Accumulate the overlay updates that a node has applied, so that they can be saved."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.networking.gateway import HostCertificate, HttpRoute
from skep.api.types.networking.overlay import (
    Member,
    NetworkUpdate,
    OverlayService,
    OverlayUpdate,
    TargetsChange,
)


@dataclass(slots=True)
class _Network:
    network: ClusterNetwork
    members: dict[str, Member] = field(default_factory=dict)
    services: dict[str, OverlayService] = field(default_factory=dict)
    # The load balancer targets of each service. They are stored apart from `services`, so that the
    # cost of changing a target does not depend on the size of the service.
    targets: dict[str, dict[str, int]] = field(default_factory=dict)

    def apply(self, update: NetworkUpdate) -> None:
        for service_id in update.removed_services:
            self.services.pop(service_id, None)
            self.targets.pop(service_id, None)
        self.members.update((member.id, member) for member in update.members)
        for service in update.services:
            self.services[service.id], self.targets[service.id] = service, dict(service.targets)
        for change in update.targets:
            self._change_targets(change)
        for member_id in update.removed_members:
            self.members.pop(member_id, None)

    def _change_targets(self, change: TargetsChange) -> None:
        if (targets := self.targets.get(change.service_id)) is not None:
            service = self.services[change.service_id]
            self.services[service.id] = change.update_canaries(service)
            targets.update(change.targets)
            for member_id in change.removed:
                targets.pop(member_id, None)


class AppliedUpdates:
    """Merges a sequence of updates into one complete update: a snapshot of the resulting state."""

    def __init__(self) -> None:
        self._networks: dict[str, _Network] = {}

    def add(self, update: OverlayUpdate) -> None:
        """Merge an update, in time proportional to the size of that update."""
        if update.is_complete:
            self._networks.clear()
        for change in update.networks:
            if change.is_gone:
                self._networks.pop(change.network_id, None)
            elif change.network is not None:
                self._networks[change.network_id] = _Network(change.network)
            if (network := self._networks.get(change.network_id)) is not None:
                network.apply(change)

    def to_update(self) -> OverlayUpdate:
        """Return the complete update, without encryption keys."""
        networks = (
            NetworkUpdate(
                network_id=network_id,
                network=state.network,
                members=tuple(state.members.values()),
                services=tuple(
                    replace(service, targets=dict(state.targets[service.id]))
                    for service in state.services.values()
                ),
            )
            for network_id, state in self._networks.items()
        )
        return OverlayUpdate(is_complete=True, networks=tuple(networks))


def remove_secrets(update: OverlayUpdate) -> OverlayUpdate:
    """Return the update without encryption keys, PEM data or password hashes.

    Certificates keep their names, and passwords their id, by which the proxy finds its own copy.
    """

    def strip(_service_id: str, route: HttpRoute) -> HttpRoute:
        names = tuple(replace(certificate, pem=b"") for certificate in route.certificates)
        passwords = route.options.passwords and replace(route.options.passwords, hashes=())
        return replace(
            route, certificates=names, options=replace(route.options, passwords=passwords)
        )

    return replace(_map_routes_with_secrets(update, strip), keys=None)


def add_certificates(
    update: OverlayUpdate, list_certificates: Callable[[str], Sequence[HostCertificate]]
) -> OverlayUpdate:
    """Restore the certificates that `remove_secrets` stripped, using `list_certificates`.

    If a certificate is missing, the route's host names are removed, so that the service is not
    exposed over plain HTTP.
    """

    def restore(service_id: str, route: HttpRoute) -> HttpRoute:
        available = {cert.names: cert for cert in list_certificates(service_id)}
        required_names = [cert.names for cert in route.certificates]
        if available.keys() >= set(required_names):
            return replace(route, certificates=tuple(available[names] for names in required_names))
        return replace(route, certificates=(), hosts=())

    return _map_routes_with_secrets(update, restore)


def _map_routes_with_secrets(
    update: OverlayUpdate, convert: Callable[[str, HttpRoute], HttpRoute]
) -> OverlayUpdate:
    def convert_network(network: NetworkUpdate) -> NetworkUpdate:
        services = (
            replace(service, http=convert(service.id, service.http))
            if service.http and (service.http.certificates or service.http.options.passwords)
            else service
            for service in network.services
        )
        return replace(network, services=tuple(services))

    return replace(update, networks=tuple(map(convert_network, update.networks)))
