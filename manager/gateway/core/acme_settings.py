"""The swarm's `skep.acme.*` labels: the ACME directory URL, its CA, and the contact email."""

from __future__ import annotations

from hashlib import sha256

from msgspec import Struct

from manager.gateway.core.ca_labels import get_swarm_labels, load_root_cas
from manager.gateway.core.wildcards import find_zones_secret, is_wildcard
from manager.state.core.query import View
from skep.api.labels.table.cluster import ACME_CA, ACME_DIRECTORY, ACME_EMAIL


class AcmeSettings(Struct, frozen=True, kw_only=True):
    """The parsed labels.

    ca: additional root CAs in PEM, used to verify the TLS certificate of the ACME server.
    zones_id: for a wildcard, the id of the secret with the zones, whose rotation ends a back-off.
    """

    directory: str = ACME_DIRECTORY.default
    email: str = ""
    ca: str = ""
    zones_id: str = ""

    @property
    def digest(self) -> str:
        """A short hash of the settings."""
        text = f"{self.directory} {self.email} {self.ca}{self.zones_id}"
        return sha256(text.encode()).hexdigest()[:16]


def load_acme_settings(view: View, host: str = "") -> AcmeSettings:
    """Return the cluster's settings for a host name. Errors: InvalidSpec."""
    labels = get_swarm_labels(view)
    zones = find_zones_secret(view) if is_wildcard(host) else None
    return AcmeSettings(
        directory=ACME_DIRECTORY.parse(labels),
        email=ACME_EMAIL.parse(labels),
        ca=load_root_cas(view, ACME_CA, ACME_CA.parse(labels)),
        zones_id=zones.id if zones else "",
    )
