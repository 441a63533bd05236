"""Swarm labels that name a secret or config holding an external server's root CAs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cryptography.hazmat.primitives.serialization import Encoding

from manager.gateway.core.pem import UnusablePem, read_certificates
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import NO_DATA_REASON
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument
from skep.api.labels.row import Label
from skep.api.labels.table.cluster import ACME_CA
from skep.api.labels.table.vault import VAULT_CA

CA_LABELS: Final = (ACME_CA, VAULT_CA)


def get_swarm_labels(state: View | Transaction) -> Mapping[str, str]:
    """Return the swarm's labels."""
    return next((cluster.spec.Labels for cluster in state.clusters), {})


def load_root_cas(state: View | Transaction, label: Label[str], name: str) -> str:
    """Return the certificates in a secret or config as PEM; "" if unset. Errors: InvalidSpec."""
    if not name:
        return ""
    state = state.unfiltered
    secret_or_config = state.secrets.find(name=name) or state.configs.find(name=name)
    if secret_or_config is None:
        raise label.error(f"there is no secret or config {name}")
    if not secret_or_config.spec.Data:
        raise label.error(f"{name} {NO_DATA_REASON}")
    try:
        roots = read_certificates(secret_or_config.spec.Data)
    except UnusablePem as error:
        raise label.error(f"{name} {error}") from None
    return "".join(root.public_bytes(Encoding.PEM).decode() for root in roots)


def check_ca_label_changes(view: View, labels: Mapping[str, str]) -> None:
    """Reject a changed CA label unless it refers to valid certificates. Errors: InvalidSpec."""
    stored = get_swarm_labels(view)
    for label in CA_LABELS:
        if labels.get(label.name) != stored.get(label.name):
            load_root_cas(view, label, label.parse(labels))


def check_ca_references(tx: Transaction, name: str) -> None:
    """Reject a change to the secret or config `name` that would invalidate a CA label.

    Errors:  InvalidArgument.
    """
    for label in CA_LABELS:
        if label.read(get_swarm_labels(tx)).lower() != name.lower():
            continue
        try:
            load_root_cas(tx, label, name)
        except InvalidSpec:
            raise InvalidArgument(
                f"the swarm's label {label} needs certificates in PEM form in {name}: change the "
                f"label first, or clear it with `skep cluster label {label}=`"
            ) from None
