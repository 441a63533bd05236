"""Decide which older versions of a secret or config to remove.

A version is *surplus* if its name has more versions than `skep.keep-versions` asks for. It is
removed unless something needs it. The default count does not apply to versions that release 0.2
created, since that release promised to keep them.
"""

from __future__ import annotations

from typing import Final

from manager.secrets.core.usage import collect_label_uses, is_active, list_services_using
from manager.state.core.query import View
from manager.state.core.tables import Table
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.queries.secret_names import is_older_version
from manager.state.queries.secret_versions import T, find_rolled_back, list_versions
from skep.api.labels.table.secrets import KEEP_ALL, KEEP_VERSIONS
from skep.api.types.contents import Cause

DEFAULT_KEEP_COUNT: Final = 10


def split_surplus(view: View | Transaction, table: Table[T], name: str) -> tuple[list[T], list[T]]:
    """Return a name's surplus versions, oldest first: the removable ones, and the needed ones."""
    rows = view.rows(table)
    versions = list_versions(rows, name)
    surplus = [version for version in _list_surplus(view, versions) if is_older_version(version)]
    if not surplus:
        return [], []
    needed_ids = {version.id for version in surplus if _is_needed(view, version.id)}
    if surplus[-1] in versions[-2:]:
        # A gateway serves the previous version of a certificate until its key is rotated too.
        needed_ids.update(collect_label_uses(view))
    newest = versions[-1]
    # A sync recognizes the value that a rollback has left, and does not store it again.
    has_source = isinstance(newest, Secret) and newest.spec.Driver is not None
    if has_source and (rolled_back := find_rolled_back(rows, newest)):
        needed_ids.add(rolled_back.id)
    return (
        [version for version in surplus if version.id not in needed_ids],
        [version for version in surplus if version.id in needed_ids],
    )


def list_retaining_referrers(view: View | Transaction, version_id: str) -> list[str]:
    """Return the services and stacks that have a version in a spec or in a revision."""
    services = {service.spec.Name for service in list_services_using(view, [version_id])}
    stacks = {f"stack {rev.stack}" for rev in view.stack_revisions.by(content=version_id)}
    return [*sorted(services), *sorted(stacks)]


def _list_surplus(view: View | Transaction, versions: list[T]) -> list[T]:
    if not versions:
        return []
    label_sets = (versions[-1].spec.Labels, *(cluster.spec.Labels for cluster in view.clusters))
    if labels := next(filter(KEEP_VERSIONS.is_set, label_sets), None):
        # An older release may have stored an invalid value, which must not remove anything.
        return versions[: -(KEEP_VERSIONS.find(labels) or KEEP_ALL)]
    return [v for v in versions[:-DEFAULT_KEEP_COUNT] if v.records[0].cause is not Cause.UNKNOWN]


def _is_needed(view: View | Transaction, version_id: str) -> bool:
    has_tasks = any(map(is_active, view.tasks.by(content=version_id)))
    return has_tasks or bool(list_retaining_referrers(view, version_id))
