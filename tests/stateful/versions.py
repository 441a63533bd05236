"""The model of the versions of secrets and configs: their numbers, and their removal by policy."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from manager.secrets.queries import list_history
from manager.state.core.query import View
from skep.api.types.tasks import TaskSpec, TaskState
from tests.stateful.cluster import Cluster
from tests.stateful.specs import CONTENTS, content_ids

KEEP_COUNTS = {"password": 1, "token": 2, "settings": 1}


class VersionModel:
    """The versions that users have removed, and the id behind each number that a name has had."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._ids: dict[str, dict[int, str]] = {name: {} for name in CONTENTS}
        self._removed_ids: set[str] = set()

    def note_removal(self, name: str, version_id: str) -> None:
        """Record a user's removal. A name without any version starts again at 1."""
        self._removed_ids.add(version_id)
        if not self._list_ids(name):
            self._ids[name].clear()

    def check(self) -> None:
        """Check that no number is given twice, and that the policy removes nothing needed."""
        view = self._cluster.view
        needed = _collect_needed_ids(view)
        for name, kind in CONTENTS.items():
            ids = self._list_ids(name)
            assert needed[name] - self._removed_ids <= ids, f"{name} lost a version"
            known = self._ids[name]
            for entry in list_history(self._cluster.env, kind, name) if ids else ():
                assert known.setdefault(entry.Version, entry.ID) == entry.ID, "a number repeats"
            if current := view.rows(kind.table).find(name=name):
                assert known[max(known)] == current.id, "the current version is not the newest"

    def check_at_rest(self) -> None:
        """Check that each name keeps no more unneeded versions than its label asks for."""
        needed = _collect_needed_ids(self._cluster.view)
        for name, count in KEEP_COUNTS.items():
            unneeded = self._list_ids(name) - needed[name]
            assert len(unneeded) <= count, f"{name} keeps too many versions"

    def _list_ids(self, name: str) -> set[str]:
        rows = self._cluster.view.rows(CONTENTS[name].table)
        return {version.id for version in rows if version.spec.Name.startswith(name)}


def _collect_needed_ids(view: View) -> dict[str, set[str]]:
    needed: dict[str, set[str]] = defaultdict(set)
    for template in _iter_templates(view):
        for name, version_id in content_ids(template).items():
            needed[name].add(version_id)
    return needed


def _iter_templates(view: View) -> Iterator[TaskSpec]:
    """Yield the templates of all live tasks, and of all ways back."""
    for task in view.tasks.scan():
        if task.desired_state <= TaskState.COMPLETE and task.status.State <= TaskState.RUNNING:
            yield task.spec
    for service in view.services.scan():
        if not service.is_removed:
            specs = [service.spec, service.previous_spec]
            specs += [revision.spec for revision in view.revisions.by(service=service.id)]
            yield from (spec.TaskTemplate for spec in specs if spec is not None)
    for revision in view.stack_revisions.scan():
        for snapshot in (revision.snapshot, revision.baseline):
            yield from (saved.spec.TaskTemplate for saved in snapshot.services.values())
