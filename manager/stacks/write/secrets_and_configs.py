"""Write the secrets and configs of a stack. New data becomes a new version, as in a rotation."""

from __future__ import annotations

import hmac
from typing import Any

from msgspec.structs import replace

from manager.secrets.complete_spec import keeps_value
from manager.secrets.core.label_references import check_new_version
from manager.secrets.core.revocations import reject_revoked_data
from manager.secrets.core.validate import check_older_versions
from manager.secrets.core.versions import make_current
from manager.secrets.distribute import check_gateway_tls_use
from manager.secrets.kinds import CONFIG, SECRET, SecretOrConfigKind, Spec, check_changed_labels
from manager.secrets.sources import find_source
from manager.stacks.core.changeset import Changeset
from manager.stacks.credentials.sealed import review_sealed_file
from manager.stacks.credentials.secrets import add_secret_hazard, keep_rotated_value
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.objects.stack import SavedContent
from manager.state.queries.secret_versions import (
    find_newest_versions,
    get_current_since_ns,
    get_original_name,
    list_older_versions,
)
from skep.api.errors import Conflict
from skep.api.field_changes import diff_values
from skep.api.ids import new_object_id
from skep.api.labels.check import check_labels, normalize_labels
from skep.api.labels.row import LabelScope
from skep.api.labels.table.secrets import ROTATE, SEALED
from skep.api.types.deploys.contents import Cause
from skep.api.types.deploys.stacks import FieldChange
from skep.api.types.secrets import SecretSpec

_DATA_CHANGE = FieldChange("Data", "(old content)", "(new content)")


def get_kind(version: Secret | Config) -> SecretOrConfigKind[Any]:
    """Return the kind of a secret or config."""
    return SECRET if isinstance(version, Secret) else CONFIG


def put_secret_or_config(changeset: Changeset, kind: SecretOrConfigKind[Any], spec: Spec) -> None:
    """Store a spec as a secret's or config's current version. Errors: InvalidArgument, Conflict."""
    rows = changeset.tx.rows(kind.table)
    current = rows.find(name=spec.Name)
    spec = replace(spec, Labels=changeset.with_namespace(spec.Labels))
    spec = normalize_labels(spec, [] if current is None else [current.spec])
    if isinstance(current, Secret) and isinstance(spec, SecretSpec) and keeps_value(current, spec):
        spec = replace(spec, Data=current.spec.Data)
    elif isinstance(current, Secret) and isinstance(spec, SecretSpec):
        spec = keep_rotated_value(changeset, current, spec)
    if current is None and isinstance(spec, SecretSpec):
        reject_revoked_data(changeset.tx, changeset.stack, spec.Data)
    if isinstance(spec, SecretSpec):
        review_sealed_file(changeset, spec)
    kind.check(spec)
    check_changed_labels(spec, {} if current is None else current.spec.Labels)
    stored_labels = [] if current is None else [current.spec.Labels]
    warnings = check_labels(
        spec.Labels, LabelScope.SECRET, stored_labels, level=changeset.rules.level
    )
    changeset.warn(kind.table.kind, spec.Name, warnings)
    is_same = current is not None and _has_same_data(current, spec)
    if current is not None and not changeset.owns(current.spec.Labels):
        if is_same:
            return
        raise Conflict("it exists outside the stack with other content: mark it as external")
    forbids_rotation = ROTATE.is_set(spec.Labels) and not ROTATE.read(spec.Labels)
    if current is not None and not is_same and forbids_rotation:
        raise Conflict(f"its content has changed, but its label {ROTATE} forbids that")
    check_older_versions(changeset.tx, spec)
    older = list_older_versions(rows, spec.Name)
    reusable = current if is_same else next((v for v in older if _has_same_data(v, spec)), None)
    version = reusable or kind.factory(new_object_id(), spec)
    _set_current_version(changeset, version, spec.Labels, Cause.STACK_DEPLOY)


def restore_secret_or_config(changeset: Changeset, saved: SavedContent, since_ns: int) -> None:
    """Make a saved version current again, unless a rotation after `since_ns` has replaced it."""
    tx = changeset.tx
    version = tx.secrets.get(saved.id) or tx.configs.require(saved.id)
    current = tx.rows(get_kind(version).table).find(name=get_original_name(version))
    if current is not None and not changeset.owns(current.spec.Labels):
        raise Conflict(f"{current.spec.Name} now exists outside the stack")
    if (
        isinstance(current, Secret)
        and isinstance(version, Secret)
        and keeps_value(current, version.spec)
    ):
        version = current  # keep renewals: the value does not come from the stack file
    if current is None or current is version or get_current_since_ns(current) <= since_ns:
        _set_current_version(changeset, version, saved.labels, Cause.ROLLBACK)


def check_new_versions(changeset: Changeset) -> None:
    """Check new data against the services that use it. Call this once the services are written."""
    tx = changeset.tx
    for change in changeset.changes:
        if change.Kind in ("secret", "config") and change.Action != "remove":
            version = (tx.secrets if change.Kind == "secret" else tx.configs).find(name=change.Name)
            assert version is not None
            with changeset.attempt(change.Kind, change.Name):
                if isinstance(version, Secret):
                    check_new_version(tx, version)
                changeset.warn(change.Kind, change.Name, check_gateway_tls_use(tx, version)[1])
    changed = {(c.Kind, c.Name) for c in changeset.changes if _DATA_CHANGE in c.Fields}
    for service in tx.services if changed else ():
        for newest in find_newest_versions(tx, service.spec.TaskTemplate).values():
            key = (get_kind(newest).table.kind, newest.spec.Name)
            if (
                key in changed
                and not service.is_removed
                and not changeset.owns(service.spec.Labels)
            ):
                changeset.warn(*key, [f"service {service.spec.Name} keeps the old content"])


def _set_current_version(
    changeset: Changeset, version: Secret | Config, labels: dict[str, str], cause: Cause
) -> None:
    """Make a new or stored version current, with these labels, and record the change."""
    table, name = get_kind(version).table, get_original_name(version)
    rows = changeset.tx.rows(table)
    current = rows.find(name=name)
    fields = [] if current is None else diff_values(current.spec.Labels, labels, "Labels")
    if current is None or current.id != version.id:
        # A rollback keeps a new generated secret: a volume may already depend on its value.
        source = find_source(version.spec)
        survives_rollback = current is None and source is not None and not source.is_external
        if (current is None or version.id not in rows) and not survives_rollback:
            changeset.created_ids.append(version.id)
        if isinstance(current, Secret) and isinstance(version, Secret):
            is_sealed_file = cause is Cause.STACK_DEPLOY and SEALED.is_set(labels)
            add_secret_hazard(changeset, current, version, is_sealed_file=is_sealed_file)
        make_current(changeset.tx, table, version, labels, author=changeset.author, cause=cause)
        fields += [] if current is None else [_DATA_CHANGE]
    elif fields:
        rows.update(replace(current, spec=replace(current.spec, Labels=labels)))
    else:
        return
    changeset.record(table.kind, name, "create" if current is None else "update", fields)


def _has_same_data(stored: Secret | Config, spec: Spec) -> bool:
    if (
        isinstance(stored, Secret)
        and isinstance(spec, SecretSpec)
        and (stored.spec.Driver or spec.Driver)
        and not keeps_value(stored, spec)
    ):
        return False
    return (
        hmac.compare_digest(stored.spec.Data, spec.Data)
        and stored.spec.Templating == spec.Templating
    )
