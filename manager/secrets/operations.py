"""Create, list, inspect, update and remove secrets and configs.

A rotation (rotate.py) creates a new version of an object under the same name. The older
versions are renamed, and carry the original name in their `VERSION_OF_LABEL` label.
"""

from __future__ import annotations

import hmac
from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from manager.gateway.core.ca_labels import check_ca_references
from manager.gateway.core.certificate_admission import list_services_using_certificate
from manager.gateway.core.maintenance import list_page_configs
from manager.routing.env import ClusterEnv
from manager.secrets.carry_passwords import Initiator
from manager.secrets.complete_spec import complete_spec, keeps_value
from manager.secrets.core.label_references import find_label_referrers
from manager.secrets.core.revocations import (
    reject_revoked_data,
)
from manager.secrets.core.validate import check_older_versions, check_relabelling
from manager.secrets.core.versions import create_first_version, make_current, remove_version
from manager.secrets.distribute import check_gateway_tls_use, distribute_version
from manager.secrets.kinds import SECRET, SecretOrConfigKind, Spec, check_changed_labels
from manager.secrets.rotate import rotate_secret_or_config
from manager.state.core.secret_references import references_any
from manager.state.core.transaction import Transaction
from manager.state.listing import NameFilters, select_rows
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.compatibility import get_level
from manager.state.queries.secret_versions import (
    VERSION_OF_LABEL,
    T,
    is_older_version,
    list_older_versions,
)
from manager.state.queries.specs_in_use import task_specs_in_use
from manager.state.queries.stacks import list_referring_revisions
from manager.state.refs import resolve
from skep.api.access.principal import Principal
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.cluster_errors import InvalidSpec, OnlyLabelsChange, StaleVersion, UsedByServices
from skep.api.filters import Filters
from skep.api.ids import new_object_id
from skep.api.labels.check import normalize_labels
from skep.api.labels.log import check_and_log_labels
from skep.api.labels.row import LabelScope
from skep.api.labels.table.secrets import ROTATE
from skep.api.paging import Page, PageRequest
from skep.api.types.deploys.contents import Cause
from skep.api.types.objects import ClusterObject, IDResponse
from skep.api.types.secrets import SecretSpec


async def create_object(
    env: ClusterEnv, kind: SecretOrConfigKind[T], spec: Spec, author: str = ""
) -> IDResponse:
    """Create a secret or config. Errors: InvalidSpec, a NameConflict subclass, source errors."""
    spec = normalize_labels(spec)
    check_and_log_labels(spec.Labels, LabelScope.SECRET, level=get_level(env.store.view()))
    check_changed_labels(spec, {})
    if isinstance(spec, SecretSpec):
        spec = await complete_spec(env, spec, None)
    kind.check(spec)
    created = kind.factory(new_object_id(), spec)

    def change(tx: Transaction) -> None:
        if env.rights is UNRESTRICTED:
            check_older_versions(tx, spec)
            if isinstance(spec, SecretSpec):  # for other users, admission first chooses the owner
                reject_revoked_data(tx, get_owner(created), spec.Data)
        check_gateway_tls_use(tx, create_first_version(tx, kind.table, created, author))

    await env.store.update(change)
    return IDResponse(created.id)


async def list_objects(
    env: ClusterEnv, kind: SecretOrConfigKind[T], filters: Filters, request: PageRequest
) -> Page[ClusterObject]:
    """Return the matching objects. Errors: InvalidFilter."""
    name_filters = NameFilters(filters)

    def matches(stored: T) -> bool:
        spec = stored.spec
        return not kind.is_hidden(stored) and name_filters.matches(
            stored.id, spec.Name, spec.Labels
        )

    page = await select_rows(env.store.view(), kind.table, matches, request)
    return page.render(kind.to_api)


async def inspect_object(env: ClusterEnv, kind: SecretOrConfigKind[T], ref: str) -> ClusterObject:
    """Return an object. Errors: a NotFound subclass, AmbiguousRef."""
    return kind.to_api(resolve(kind.table, env.store.view().rows(kind.table), ref))


async def update_object(
    env: ClusterEnv, kind: SecretOrConfigKind[T], ref: str, version: int, spec: Spec
) -> None:
    """Replace an object's labels.

    Errors:  a NotFound subclass, AmbiguousRef, StaleVersion, InvalidSpec; OnlyLabelsChange.
    """

    def change(tx: Transaction) -> None:
        rows = tx.rows(kind.table)
        current = resolve(kind.table, rows, ref)
        if spec.Name != current.spec.Name or not _is_data_unchanged(current, spec.Data):
            raise OnlyLabelsChange
        labels = dict(spec.Labels)
        if VERSION_OF_LABEL in current.spec.Labels:  # services find an older version by this label
            labels[VERSION_OF_LABEL] = current.spec.Labels[VERSION_OF_LABEL]
        new_spec = replace(current.spec, Labels=labels)
        kind.check(new_spec)
        rows.update(replace(current, spec=new_spec), version=version)

    await env.store.update(change)


async def remove_object(env: ClusterEnv, kind: SecretOrConfigKind[T], ref: str) -> None:
    """Remove an object that no service, label, running task, unfinished update or stack needs.

    The newest version cannot be removed while an older version is in use, because it holds the
    name that the services refer to and that the next rotation needs.
    Errors:  a NotFound subclass, AmbiguousRef, UsedByServices.
    """

    def change(tx: Transaction) -> None:
        rows = tx.rows(kind.table)
        stored: T = resolve(kind.table, rows, ref)
        ids = _collect_version_ids(tx, kind, stored)
        check_unused(tx, kind, stored, list_referring_revisions(tx, ids))
        remove_version(tx, kind.table, stored)
        check_ca_references(tx, stored.spec.Name)

    await env.store.update(change)


def check_unused(
    tx: Transaction, kind: SecretOrConfigKind[T], stored: T, other_referrers: Sequence[str] = ()
) -> None:
    """Reject the removal of an object that is in use. Errors: UsedByServices."""
    ids = _collect_version_ids(tx, kind, stored)
    referrers = [service.spec.Name for service in tx.services if _uses_any_of(tx, service, ids)]
    referrers += sorted(_find_referrer_names(tx, stored).difference(referrers))
    if referrers or other_referrers:
        raise UsedByServices(kind.table.kind, stored.spec.Name, referrers or other_referrers)


def _collect_version_ids(tx: Transaction, kind: SecretOrConfigKind[T], stored: T) -> set[str]:
    """Return the ids of a secret or config and of the older versions that it has replaced."""
    return {stored.id, *(v.id for v in list_older_versions(tx.rows(kind.table), stored.spec.Name))}


def _find_referrer_names(tx: Transaction, stored: Secret | Config) -> set[str]:
    """Return the names of the objects that refer to a secret or config by its name."""
    if isinstance(stored, Config):
        return {user.spec.Name for user, config in list_page_configs(tx) if config.id == stored.id}
    volumes = (f"volume {volume.name}" for volume in tx.volumes.by(secret=stored.spec.Name))
    return {
        *volumes,
        *find_label_referrers(tx, stored),
        *list_services_using_certificate(tx, stored),
    }


def _uses_any_of(tx: Transaction, service: Service, ids: set[str]) -> bool:
    return any(references_any(spec, ids) for spec in task_specs_in_use(tx, service))


def _is_data_unchanged(current: Secret | Config, data: bytes) -> bool:
    """Return whether an update leaves the content unchanged, in constant time."""
    return not data or hmac.compare_digest(data, current.spec.Data)


async def update_secret_or_config(
    env: ClusterEnv,
    kind: SecretOrConfigKind[Any],
    ref: str,
    version: int,
    spec: Spec,
    principal: Principal,
) -> None:
    """Update the labels. New data or changed driver settings may create a new version.

    Errors:  any error of `update_object`, `rotate_secret_or_config` or the secret's source.
    """
    view = await env.store.read_current()
    stored = resolve(kind.table, view.rows(kind.table), ref)
    if isinstance(spec, SecretSpec) and spec.Driver is None and not spec.Data:
        # The client sends only the name and the labels.
        spec = replace(spec, Driver=stored.spec.Driver, Templating=stored.spec.Templating)
    spec = normalize_labels(spec, [stored.spec])
    check_and_log_labels(
        spec.Labels, LabelScope.SECRET, [stored.spec.Labels], level=get_level(view)
    )
    check_changed_labels(spec, stored.spec.Labels)
    if env.rights is UNRESTRICTED:
        check_relabelling(view, stored, spec)
    if isinstance(spec, SecretSpec) and (spec.Driver or stored.spec.Driver):
        await _update_with_driver(env, stored, version, spec, principal.author)
    elif spec.Data and ROTATE.read(spec.Labels):
        await rotate_secret_or_config(env, kind, ref, spec.Data, principal, spec.Labels)
    else:
        await update_object(env, kind, ref, version, spec)


async def _update_with_driver(
    env: ClusterEnv, stored: Secret, version: int, spec: SecretSpec, author: str
) -> None:
    if spec.Name != stored.spec.Name:
        raise OnlyLabelsChange
    spec = await complete_spec(env, spec, stored)
    if keeps_value(stored, spec):
        await update_object(env, SECRET, stored.id, version, spec)
        return
    _check_may_change(stored, spec)
    labels = {key: value for key, value in spec.Labels.items() if key != VERSION_OF_LABEL}
    SECRET.check(spec)

    def change(tx: Transaction) -> None:
        if tx.secrets.require(stored.id).meta.version_index != version:
            raise StaleVersion
        new = SECRET.factory(new_object_id(), spec)
        current = make_current(tx, SECRET.table, new, labels, author=author, cause=Cause.ROTATED)
        distribute_version(tx, current, author, is_new=True, initiator=Initiator(env.rights))

    await env.store.update(change)


def _check_may_change(stored: Secret, spec: SecretSpec) -> None:
    """Reject an unintended value change. By default, switching drivers requires `ROTATE`."""
    if is_older_version(stored):
        raise InvalidSpec("the value of an older version cannot change")
    has_same_driver = (spec.Driver and spec.Driver.Name) == (
        stored.spec.Driver and stored.spec.Driver.Name
    )
    if not (ROTATE.read(spec.Labels) if ROTATE.is_set(spec.Labels) else has_same_driver):
        raise InvalidSpec(
            f"this change gives secret {spec.Name} a new value: "
            f"allow that with the label {ROTATE}=auto"
        )
