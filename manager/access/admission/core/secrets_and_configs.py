"""The rule for secrets and configs. All versions of a name have the same owner."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec.structs import replace

from manager.access.admission.core.labels import list_label_requirements
from manager.access.admission.core.limits import list_vault_requirements
from manager.access.admission.core.owners import check_owner_kept, choose_new_owner, store_owner
from manager.access.admission.core.references import iter_label_secrets
from manager.access.admission.core.review import Review
from manager.access.admission.core.services import require_held_entitlements
from manager.gateway.core.ca_labels import get_swarm_labels
from manager.secrets.core.label_references import SECRET_LABELS, parse_secret_names
from manager.secrets.core.usage import list_services_using
from manager.state.core.secret_references import uses_any
from manager.state.core.tables import CONFIGS, SECRETS, SERVICES, Table
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.secret_names import VERSION_OF_LABEL, get_original_name, is_older_version
from manager.state.queries.secret_versions import list_older_versions, list_versions
from manager.state.queries.specs_in_use import task_specs_in_use
from skep.api.access.fields.rules import HARMLESS, FieldRule, apply_rules, require_if
from skep.api.access.operation import Resource
from skep.api.access.rights import AdminRequired, MissingRight, Requirement
from skep.api.labels.row import LabelScope
from skep.api.labels.table.http import HTTP_CERTIFICATE
from skep.api.types.access import Entitlement
from skep.api.types.objects import Driver
from skep.vault.core.sources import parse_source

Content = Secret | Config

_SWARM_LABELS: Final = ("skep.acme.ca", "skep.vault.ca", "skep.rollout.notify.secret")
"""The swarm's labels that name a secret or config. A secret hides a config of the same name."""
_CONFINED_DRIVERS: Final = ("generate", "vault")
"""The drivers that respect scopes. Any other driver may return a value of another scope."""


def admit_content(review: Review, old: Content | None, new: Content | None) -> None:
    """Judge the creation, change or removal of one version. Errors: PermissionDenied."""
    rights, version = review.rights, new or old
    assert version is not None
    kind: Resource = "secret" if isinstance(version, Secret) else "config"
    table: Table[Any] = SECRETS if isinstance(version, Secret) else CONFIGS
    name = get_original_name(old or version)
    if new is None:
        rights.require("delete", kind, get_owner(version), name)
    elif old is None:
        if is_older_version(new):
            raise AdminRequired(rights.user, f"the label {VERSION_OF_LABEL} of {kind} {name}")
        stack = _choose_version_owner(review, table, kind, new)
        _admit_spec(review, table, kind, stack, new)
        store_owner(review, table, new, stack)
    elif old.spec == new.spec:  # only the numbers of its history have changed
        if not rights.allows("delete", kind, get_owner(old)):
            rights.require("update", kind, get_owner(old), name)
    else:
        rights.require("update", kind, get_owner(old), name)
        check_owner_kept(kind, old, new)
        if _is_retired(old, new):
            return
        if get_original_name(new) != name or is_older_version(new) > is_older_version(old):
            raise AdminRequired(rights.user, f"the label {VERSION_OF_LABEL} of {kind} {name}")
        _admit_spec(review, table, kind, get_owner(old), new)


def _is_retired(old: Content, new: Content) -> bool:
    """Return whether Skep has made a version an older one. Users cannot change a name."""
    labels = {**old.spec.Labels, VERSION_OF_LABEL: old.spec.Name}
    return new.spec.Name != old.spec.Name and new.spec.Labels == labels


def _choose_version_owner(review: Review, table: Table[Any], kind: Resource, new: Content) -> str:
    """Return the owner of a new object: that of its name's earlier versions, if there are any."""
    versions = [v for v in list_versions(review.tx.rows(table), new.spec.Name) if v.id != new.id]
    if not versions:
        return choose_new_owner(review, kind, new)
    for version in versions:
        review.rights.require("update", kind, get_owner(version), new.spec.Name)
    stack = get_owner(versions[-1])
    check_owner_kept(kind, versions[-1], replace(new, owner=stack))
    return stack


def _admit_spec(
    review: Review, table: Table[Any], kind: Resource, stack: str, new: Content
) -> None:
    rights, name = review.rights, get_original_name(new)
    labels = {key: value for key, value in new.spec.Labels.items() if key != VERSION_OF_LABEL}
    swarm_labels = get_swarm_labels(review.tx)
    swarm_names = {
        name.lower() for label in _SWARM_LABELS for name in parse_secret_names(swarm_labels, label)
    }
    requirements = [
        *require_if(name.lower() in swarm_names, "the swarm's use", None),
        *list_label_requirements(labels, LabelScope.SECRET),
        *apply_rules(new.spec, CONTENT_RULES),
    ]
    if isinstance(new, Secret) and (source := parse_source(new.spec)) is not None:
        requirements += list_vault_requirements(source.path, rights.get_scope(stack))
    review.require_entitlements(stack, f"{kind} {name}", requirements)
    for service in _iter_users(review, table, new):
        if not rights.allows("update", kind, get_owner(service)):
            raise MissingRight(rights.user, "update", kind, f"for all services that use {name}")
        require_held_entitlements(review, service)


def _iter_users(review: Review, table: Table[Any], content: Content) -> Iterator[Service]:
    """Yield the services that get a content's data, as they were before the change."""
    tx, name = review.tx, get_original_name(content)
    ids = {content.id, *(version.id for version in list_older_versions(tx.rows(table), name))}
    users = {
        service.id
        for service in list_services_using(tx, ids)
        if any(uses_any(spec, ids) for spec in task_specs_in_use(tx, service))
    }
    for label in (HTTP_CERTIFICATE.name, *SECRET_LABELS) if isinstance(content, Secret) else ():
        users.update(
            service.id
            for service in tx.services.by(label=label)
            if not service.is_removed
            and any(secret.id in ids for secret in iter_label_secrets(tx, service.spec.Labels))
        )
    return filter(None, (review.get_old(SERVICES, service_id) for service_id in sorted(users)))


def _list_driver_requirements(driver: Driver, field: str) -> list[Requirement]:
    is_unconfined = driver.Name not in _CONFINED_DRIVERS
    return require_if(is_unconfined, f"{field} {driver.Name}", Entitlement.DAEMON_REQUESTS)


CONTENT_RULES: Final[Mapping[str, FieldRule]] = {
    # A template reads only the secrets, configs and variables of the task that mounts it.
    **dict.fromkeys(("Name", "Labels", "Data", "Templating"), HARMLESS),
    "Driver": _list_driver_requirements,
}
