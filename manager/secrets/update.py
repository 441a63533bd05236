"""Update a secret or config as Docker's API does, which `docker stack deploy` does for each one."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from manager.routing.env import ClusterEnv
from manager.secrets.complete_spec import complete_spec, keeps_value
from manager.secrets.core.validate import check_relabelling
from manager.secrets.core.versions import make_current
from manager.secrets.distribute import distribute_version
from manager.secrets.kinds import SECRET, SecretOrConfigKind, Spec, check_changed_labels
from manager.secrets.operations import update_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.queries.compatibility import get_level
from manager.state.queries.secret_versions import VERSION_OF_LABEL, is_older_version
from manager.state.refs import resolve
from skep.api.access.principal import Principal
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.cluster_errors import InvalidSpec, OnlyLabelsChange, StaleVersion
from skep.api.ids import new_object_id
from skep.api.labels.check import normalize_labels
from skep.api.labels.log import check_and_log_labels
from skep.api.labels.row import LabelScope
from skep.api.labels.table.secrets import ROTATE
from skep.api.types.contents import Cause
from skep.api.types.secrets import SecretSpec


async def update_secret_or_config(
    env: ClusterEnv,
    kind: SecretOrConfigKind[Any],
    ref: str,
    version: int,
    spec: Spec,
    principal: Principal,
) -> None:
    """Update the labels. New data, or a request for another value, may create a version.

    Errors:  those of `update_object`, of a rotation, and of the secret's source.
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
        distribute_version(tx, current, author, is_new=True)

    await env.store.update(change)


def _check_may_change(stored: Secret, spec: SecretSpec) -> None:
    """Reject a new value that the user may not expect. Another driver counts as new data."""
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
