"""Admission of secrets and configs: authorize a restricted user's writes to them.

A rotation stores a new version under the same name, and renames the old version, whose label
`skep.version-of` then holds the original name. All versions of an object have the same owner.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec.structs import replace

from manager.access.admission.core.fields import list_label_requirements
from manager.access.admission.core.limits import list_vault_requirements
from manager.access.admission.core.owners import (
    check_owner_unchanged,
    choose_new_owner,
    store_owner,
)
from manager.access.admission.core.references import iter_label_secrets
from manager.access.admission.core.review import Review
from manager.access.admission.core.services import require_existing_entitlements
from manager.gateway.core.ca_labels import get_swarm_labels
from manager.gateway.core.maintenance import list_page_configs
from manager.secrets.core.label_references import list_referring_services, parse_secret_names
from manager.secrets.core.revocations import (
    reject_revoked_data,
)
from manager.secrets.core.usage import list_services_using
from manager.state.core.secret_references import references_any
from manager.state.core.table_types import Table
from manager.state.core.tables import CONFIGS, SECRETS, SERVICES
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.secret_versions import (
    VERSION_OF_LABEL,
    get_original_name,
    is_older_version,
    list_older_versions,
    list_versions,
)
from manager.state.queries.specs_in_use import task_specs_in_use
from skep.api.access.fields.rules import HARMLESS, FieldRule, apply_rules, require_if
from skep.api.access.operation import Resource
from skep.api.access.rights import AdminRequired, MissingRight, Requirement
from skep.api.labels.row import LabelScope
from skep.api.labels.table.backups import BACKUP_REPOSITORY
from skep.api.labels.table.cluster import ACME_CA, ACME_DNS
from skep.api.labels.table.http import HTTP_CERTIFICATE
from skep.api.labels.table.notifications import ALERT_NOTIFY_SECRET, NOTIFY_SECRET
from skep.api.labels.table.vault import VAULT_CA
from skep.api.types.auth.access import Entitlement
from skep.api.types.objects import Driver
from skep.vault.core.sources import parse_source

SecretOrConfig = Secret | Config

_SWARM_LABELS: Final = (
    ACME_CA.name,
    ACME_DNS.name,
    VAULT_CA.name,
    NOTIFY_SECRET.name,
    ALERT_NOTIFY_SECRET.name,
    BACKUP_REPOSITORY.name,
)
"""The swarm's labels that name a secret or config. A secret wins over a same-named config."""
_CONFINED_DRIVERS: Final = ("generate", "vault")
"""The secret drivers that enforce scopes. Any other driver could return another scope's secrets."""


def admit_secret_or_config(
    review: Review, old: SecretOrConfig | None, new: SecretOrConfig | None
) -> None:
    """Authorize the creation, update or removal of one version. Errors: PermissionDenied."""
    version = old or new
    assert version is not None
    kind: Resource = "secret" if isinstance(version, Secret) else "config"
    table: Table[Any] = SECRETS if isinstance(version, Secret) else CONFIGS
    if new is None:
        review.rights.require("delete", kind, get_owner(version), get_original_name(version))
    elif old is None:
        _admit_creation(review, table, kind, new)
    else:
        _admit_update(review, table, kind, old, new)


def _admit_creation(review: Review, table: Table[Any], kind: Resource, new: SecretOrConfig) -> None:
    if is_older_version(new):
        raise _build_version_label_error(review, kind, get_original_name(new))
    stack = _choose_version_owner(review, table, kind, new)
    _admit_spec(review, table, kind, stack, new)
    if isinstance(new, Secret):
        reject_revoked_data(review.tx, stack, new.spec.Data)
    store_owner(review, table, new, stack)


def _admit_update(
    review: Review, table: Table[Any], kind: Resource, old: SecretOrConfig, new: SecretOrConfig
) -> None:
    stack, name = get_owner(old), get_original_name(old)
    if old.spec == new.spec:
        # Only the version numbers have changed. That also happens when another version is removed,
        # so the right to delete is sufficient.
        if not review.rights.allows("delete", kind, stack):
            review.rights.require("update", kind, stack, name)
        return
    review.rights.require("update", kind, stack, name)
    check_owner_unchanged(kind, old, new)
    if _is_renamed_by_rotation(old, new):
        return
    gains_version_label = is_older_version(new) and not is_older_version(old)
    if gains_version_label or get_original_name(new) != name:
        raise _build_version_label_error(review, kind, name)
    _admit_spec(review, table, kind, stack, new)


def _build_version_label_error(review: Review, kind: Resource, name: str) -> AdminRequired:
    """Return the error for setting `skep.version-of`, which could forge a version of any name."""
    return AdminRequired(review.rights.user, f"the label {VERSION_OF_LABEL} of {kind} {name}")


def _is_renamed_by_rotation(old: SecretOrConfig, new: SecretOrConfig) -> bool:
    """Return whether a rotation renamed the object. Users cannot rename objects directly."""
    labels = {**old.spec.Labels, VERSION_OF_LABEL: old.spec.Name}
    return new.spec.Name != old.spec.Name and new.spec.Labels == labels


def _choose_version_owner(
    review: Review, table: Table[Any], kind: Resource, new: SecretOrConfig
) -> str:
    """Return the owner of a new object. A new version inherits the owner of earlier versions."""
    versions = [v for v in list_versions(review.tx.rows(table), new.spec.Name) if v.id != new.id]
    if not versions:
        return choose_new_owner(review, kind, new)
    for version in versions:
        review.rights.require("update", kind, get_owner(version), new.spec.Name)
    stack = get_owner(versions[-1])
    check_owner_unchanged(kind, versions[-1], replace(new, owner=stack))
    return stack


def _admit_spec(
    review: Review, table: Table[Any], kind: Resource, stack: str, new: SecretOrConfig
) -> None:
    """Check the entitlements that a spec requires, and the user's rights on services using it."""
    rights, name = review.rights, get_original_name(new)
    labels = {key: value for key, value in new.spec.Labels.items() if key != VERSION_OF_LABEL}
    swarm_labels = get_swarm_labels(review.tx)
    names_used_by_swarm = {
        name.lower() for label in _SWARM_LABELS for name in parse_secret_names(swarm_labels, label)
    }
    requirements = [
        # Only an administrator (entitlement None) may write an object that the swarm itself uses.
        *require_if(name.lower() in names_used_by_swarm, "the swarm's use", None),
        *list_label_requirements(labels, LabelScope.SECRET),
        *apply_rules(new.spec, SECRET_AND_CONFIG_RULES),
    ]
    if isinstance(new, Secret) and (source := parse_source(new.spec)) is not None:
        requirements += list_vault_requirements(source.path, rights.get_scope(stack))
    review.require_entitlements(stack, f"{kind} {name}", requirements)
    for service in _iter_services_using(review, table, new):
        if not rights.allows("update", kind, get_owner(service)):
            raise MissingRight(rights.user, "update", kind, f"for all services that use {name}")
        require_existing_entitlements(review, service)


def _iter_services_using(
    review: Review, table: Table[Any], stored: SecretOrConfig
) -> Iterator[Service]:
    """Yield the services that use any version of an object, as they were before the transaction."""
    tx, name = review.tx, get_original_name(stored)
    ids = {stored.id, *(version.id for version in list_older_versions(tx.rows(table), name))}
    service_ids = {
        service.id
        for service in list_services_using(tx, ids)
        if any(references_any(spec, ids) for spec in task_specs_in_use(tx, service))
    }
    if isinstance(stored, Secret):
        service_ids.update(
            service.id
            for service in list_referring_services(tx, HTTP_CERTIFICATE.name)
            if any(secret.id in ids for secret in iter_label_secrets(tx, service.spec))
        )
    else:
        service_ids.update(user.id for user, config in list_page_configs(tx) if config.id in ids)
    return filter(None, (review.get_old(SERVICES, id_) for id_ in sorted(service_ids)))


def _list_driver_requirements(driver: Driver, field: str) -> list[Requirement]:
    is_unconfined = driver.Name not in _CONFINED_DRIVERS
    return require_if(is_unconfined, f"{field} {driver.Name}", Entitlement.DAEMON_REQUESTS)


SECRET_AND_CONFIG_RULES: Final[Mapping[str, FieldRule]] = {
    # A template reads only the secrets, configs and variables of the task that mounts it.
    **dict.fromkeys(("Name", "Labels", "Data", "Templating"), HARMLESS),
    "Driver": _list_driver_requirements,
}
