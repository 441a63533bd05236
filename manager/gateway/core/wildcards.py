"""Find the wildcards that the label `skep.acme.dns` configures, and the host names they cover.

A wildcard's certificate is stored under its name, `*.example.com`, and includes `example.com`.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache

from manager.gateway.core.ca_labels import get_swarm_labels
from manager.gateway.core.dns_zones import DnsZone, parse_zones
from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.certificate import Certificate
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import find_secret, get_original_name
from skep.api.labels.table.cluster import ACME_DNS


def is_wildcard(host: str) -> bool:
    """Return whether a host name is a wildcard."""
    return host.startswith("*.")


def list_certificate_names(host: str) -> list[str]:
    """Return the names to order for a host name: a wildcard comes with its apex."""
    return [host, host[2:]] if is_wildcard(host) else [host]


def list_possible_wildcards(host: str) -> list[str]:
    """Return the wildcards whose certificates would cover a host name."""
    return [host] if is_wildcard(host) else [f"*.{host.partition('.')[2]}", f"*.{host}"]


def list_covering_wildcards(state: View | Transaction, host: str) -> list[str]:
    """Return the configured wildcards whose certificates cover a host name."""
    configured = load_wildcards(state)
    return [name for name in list_possible_wildcards(host) if name in configured]


def find_zones_secret(state: View | Transaction) -> Secret | None:
    """Return the current version of the secret with the zones."""
    name = ACME_DNS.read(get_swarm_labels(state))
    if not name or state.schema < FIELDS[Certificate]["txt_records"]:
        return None
    return find_secret(state, {}, name)


def is_zones_secret(state: View | Transaction, secret: Secret) -> bool:
    """Return whether a secret is any version of the secret with the zones."""
    name = ACME_DNS.read(get_swarm_labels(state)).lower()
    return name in (secret.spec.Name.lower(), get_original_name(secret).lower())


def load_wildcards(state: View | Transaction) -> Mapping[str, DnsZone]:
    """Return the zone of each configured wildcard."""
    return read_wildcards(find_zones_secret(state))


def list_visible_wildcards(view: View) -> list[str]:
    """Return the configured wildcards, if the caller may see their secret."""
    secret = find_zones_secret(view)
    return sorted(read_wildcards(secret)) if secret and secret.id in view.secrets else []


def read_wildcards(secret: Secret | None) -> Mapping[str, DnsZone]:
    """Return the zone of each wildcard in a secret; none if it is unusable."""
    return _parse_wildcards(secret.spec.Data) if secret and secret.spec.Data else {}


@lru_cache(maxsize=2)
def _parse_wildcards(data: bytes) -> Mapping[str, DnsZone]:
    try:
        return {wildcard: zone for zone in parse_zones(data) for wildcard in zone.wildcards}
    except ValueError:  # an older release did not validate it; the gateway status reports this
        return {}
