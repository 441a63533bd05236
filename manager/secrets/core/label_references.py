"""Labels that refer to secrets which the managers read, such as credentials for Prometheus.

A label refers to a secret by name, so it always resolves to the newest version. A referenced secret
cannot be removed, and cannot be rotated to data that is invalid for the label.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Final, TypeAlias

from manager.gateway.core.dns_zones import parse_zones
from manager.gateway.core.htpasswd import parse_htpasswd
from manager.outbound.credentials import parse_credentials
from manager.rollouts.notifications.core.labels import parse_webhook_secret
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import NO_DATA_REASON, Secret
from manager.state.objects.service import Service
from manager.state.queries.secret_versions import find_secret
from manager.volumes.core.spec import check_volume_secret
from skep.api.backup_repository import parse_repository
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument
from skep.api.labels.backups import list_repository_names
from skep.api.labels.registry import LABELS
from skep.api.labels.table.backups import BACKUP_REPOSITORY
from skep.api.labels.table.cluster import ACME_DNS
from skep.api.labels.table.http_options import HTTP_BASIC_AUTH
from skep.api.labels.table.notifications import RECEIVERS
from skep.api.labels.value_types import SECRET_NAME, unquote
from skep.api.types.services import ServiceSpec

Labels: TypeAlias = Mapping[str, str]
Validator: TypeAlias = Callable[[bytes, Labels], object]
"""Validates the data of a secret, given the labels of the service or swarm that refers to it.

Raises a ValueError, which never quotes the data.
"""


def _parse_credentials(data: bytes, _: Labels) -> object:
    return parse_credentials(data)


def _parse_repository(data: bytes, _: Labels) -> object:
    try:
        return parse_repository(data)
    except InvalidArgument as error:
        raise ValueError(error.message) from None


SECRET_LABELS: Final[Mapping[str, Validator]] = {
    **{label.name: _parse_credentials for label in LABELS.values() if label.type is SECRET_NAME},
    **{receiver.secret.name: partial(parse_webhook_secret, receiver) for receiver in RECEIVERS},
    ACME_DNS.name: lambda data, _: parse_zones(data),
    BACKUP_REPOSITORY.name: _parse_repository,
    HTTP_BASIC_AUTH.name: lambda data, _: parse_htpasswd(data),
}
"""The labels whose value is a secret's name, or a comma-separated list of names."""

SWARM_REFERRER: Final = "(the swarm)"


def parse_secret_names(labels: Labels, label: str) -> list[str]:
    """Return the names of secrets in one label."""
    return [name for part in unquote(labels.get(label, "")).split(",") if (name := part.strip())]


def collect_referring_labels(spec: ServiceSpec) -> Labels:
    """Return a service's labels, with the repositories of its volumes added to its own."""
    names = list_repository_names(spec)
    return {**spec.Labels, BACKUP_REPOSITORY.name: ",".join(names)} if names else spec.Labels


def list_referring_services(view: View | Transaction, *more_labels: str) -> list[Service]:
    """Return the services whose labels, or whose volumes' labels, may name a secret."""
    services = {
        s.id: s for key in (*SECRET_LABELS, *more_labels) for s in view.services.by(label=key)
    }
    services |= {service.id: service for service in view.services.by(backup="labelled")}
    return [service for service in services.values() if not service.is_removed]


def check_named_secrets(view: View | Transaction, labels: Labels, stored: Labels) -> None:
    """Reject a label that names a missing or unusable secret.

    stored: the object's current labels. Unchanged labels are skipped, since an older release may
    have stored them without validation.
    Errors:  InvalidSpec.
    """
    for label, name in _iter_references(labels):
        if _get_related_values(labels, label) == _get_related_values(stored, label):
            continue
        secret = find_secret(view, labels, name)
        if secret is None:
            raise InvalidSpec(f"label {label}: secret not found: {name}")
        _validate(label, secret, labels)


def find_label_referrers(view: View | Transaction, secret: Secret) -> list[str]:
    """Return the names of services whose labels refer to a secret, or "(the swarm)"."""
    return sorted({referrer for referrer, _, _ in _iter_uses(view, secret)})


def check_new_version(view: View | Transaction, secret: Secret) -> None:
    """Reject secret data that is invalid for a referring label. Errors: InvalidSpec."""
    for referrer, label, labels in _iter_uses(view, secret):
        _validate(label, secret, labels, f" of {referrer}")
    for volume in view.volumes.by(secret=secret.spec.Name):
        check_volume_secret(volume.name, secret)


def _validate(label: str, secret: Secret, labels: Labels, referrer_suffix: str = "") -> None:
    if not secret.spec.Data:
        raise InvalidSpec(
            f"label {label}{referrer_suffix}: secret {secret.spec.Name} {NO_DATA_REASON}"
        )
    if label == ACME_DNS.name and (stack := get_owner(secret)):
        raise InvalidSpec(
            f"label {label}{referrer_suffix}: secret {secret.spec.Name} belongs to the stack "
            f"{stack}, whose deployers can read it: create one outside any stack"
        )
    try:
        SECRET_LABELS[label](secret.spec.Data, labels)
    except ValueError as error:
        raise InvalidSpec(
            f"label {label}{referrer_suffix}: cannot use secret {secret.spec.Name}: {error}"
        ) from None


def _get_related_values(labels: Labels, label: str) -> tuple[str | None, ...]:
    """Return the values of a label such as `a.b.secret`, and of its parent label `a.b`."""
    return labels.get(label), labels.get(label.rpartition(".")[0])


def _iter_references(labels: Labels) -> Iterator[tuple[str, str]]:
    for label in SECRET_LABELS:
        if label in labels:
            yield from ((label, name) for name in parse_secret_names(labels, label))


def _iter_uses(view: View | Transaction, secret: Secret) -> Iterator[tuple[str, str, Labels]]:
    """Yield (referrer name, label, all labels of the referrer) for each use of a secret."""
    return (use[1:] for use in iter_label_uses(view) if use[0].id == secret.id)


def iter_label_uses(view: View | Transaction) -> Iterator[tuple[Secret, str, str, Labels]]:
    """Yield (secret, referrer name, label, all labels of the referrer) for all secrets."""
    services = list_referring_services(view)
    referrers = [(s.spec.Name, collect_referring_labels(s.spec)) for s in services]
    referrers += [(SWARM_REFERRER, cluster.spec.Labels) for cluster in view.clusters]
    for referrer, labels in referrers:
        for label, name in _iter_references(labels):
            if (secret := find_secret(view, labels, name)) is not None:
                yield secret, referrer, label, labels
