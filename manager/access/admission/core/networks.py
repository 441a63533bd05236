"""The admission rules for swarm networks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from manager.access.admission.core.fields import list_label_requirements
from manager.access.admission.core.owners import choose_new_owner, store_owner
from manager.access.admission.core.review import Review
from manager.state.core.tables import NETWORKS
from manager.state.objects.cluster import Cluster
from manager.state.objects.network import Network
from manager.state.objects.owners import get_owner
from skep.api.access.fields.networks import list_driver_requirements
from skep.api.access.fields.rules import HARMLESS, FieldRule, apply_rules, require_if
from skep.api.access.rights import AdminRequired, Requirement
from skep.api.labels.row import LabelScope
from skep.api.node_networks import PREDEFINED_NETWORK_IDS
from skep.api.types.auth.access import Entitlement
from skep.api.types.cluster_networks import IPAMOptions
from skep.api.types.objects import Driver

_SYSTEM_NAMES: Final = frozenset({*PREDEFINED_NETWORK_IDS, "ingress", "docker_gwbridge"})


def admit_network(review: Review, old: Network | None, new: Network | None) -> None:
    """Authorize the creation or removal of a network. Errors: PermissionDenied."""
    rights = review.rights
    if old is not None:
        if new is not None or old.spec.Ingress:
            raise AdminRequired(rights.user, f"this change of network {old.spec.Name}")
        rights.require("delete", "network", get_owner(old), old.spec.Name)
        return
    assert new is not None
    stack, name = choose_new_owner(review, "network", new), new.spec.Name
    requirements = [
        *require_if(name.lower() in _SYSTEM_NAMES, "the name", None),
        *list_label_requirements(new.spec.Labels, LabelScope.NETWORK),
        *apply_rules(new.spec, NETWORK_SPEC_RULES),
    ]
    review.require_entitlements(stack, f"network {name}", requirements)
    store_owner(review, NETWORKS, new, stack)


def admit_cluster(review: Review, old: Cluster | None, new: Cluster | None) -> None:
    """Reject cluster changes other than subnet and VXLAN id allocation. Errors: AdminRequired."""
    if not old or not new or replace(old, meta=new.meta, last_allocated=new.last_allocated) != new:
        raise AdminRequired(review.rights.user, "a change of the swarm")


def _list_driver_requirements(driver: Driver, _field: str) -> list[Requirement]:
    return list_driver_requirements(driver.Name.lower(), driver.Options)


def _list_ipam_requirements(ipam: IPAMOptions, _field: str) -> list[Requirement]:
    # The HTTP gateway joins the network, so a user-defined subnet could shadow one of its routes.
    return [
        *require_if(ipam.Configs, "IPAM.Config", Entitlement.HOST_NETWORKING),
        *require_if(ipam.Driver.Name not in {"", "default"}, "IPAM.Driver", None),
        *require_if(ipam.Driver.Options, "IPAM.Options", None),
    ]


NETWORK_SPEC_RULES: Final[Mapping[str, FieldRule]] = {
    **dict.fromkeys(("Name", "Labels", "Scope", "IPv6Enabled", "Internal", "Attachable"), HARMLESS),
    "DriverConfiguration": _list_driver_requirements,
    "IPAMOptions": _list_ipam_requirements,
    "Ingress": None,
    "ConfigFrom": None,
}
