"""The guarantees about data. They are checked at each commit, against the nodes' disks."""

from __future__ import annotations

from collections import Counter

from skep.api.types.data.volume_operations import VolumeOperationKind as Kind
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase


class DataModel:
    """Follows the directory that holds each claimed volume's data.

    outcomes: the number of operations that have ended, by kind and phase.
    switched: the claims that operations have given to a node since the caller emptied the list.
    """

    def __init__(self, cluster):
        self.violations = []
        self.outcomes = Counter()
        self.switched = []
        self._cluster = cluster
        self._current = {}
        self._phases = {}
        self._writes_at_start = {}
        self._may_be_replaced = set()

    def follow_commit(self):
        view = self._cluster.view
        for operation in view.volume_operations:
            if self._phases.get(operation.id) is not operation.phase:
                self._phases[operation.id] = operation.phase
                self._cluster.write_everywhere()
                self._enter_phase(operation)
        homes = {(c.id, name): c.node_id for c in view.claims if c.node_id for name in c.volumes}
        self._current = {key: files for key, files in self._current.items() if key in homes}
        for (claim_id, name), node_id in homes.items():
            self._check_home(claim_id, name, node_id)

    def forget_moves(self):
        """After the release of a claim, a task may start on data that a move has left behind."""
        for agent in self._cluster.agents.values():
            for files in agent.files.values():
                files.is_outdated = False

    def check_at_rest(self):
        """Check that ended operations have left no hold, no helper task and no staging volume."""
        view = self._cluster.view
        active_ids = {operation.id for operation in view.volume_operations if operation.is_active}
        for operation in view.volume_operations:
            assert not operation.holds_claims, f"the {operation.title} still holds its tasks"
            if not operation.is_active:
                assert operation.cleanups == [], f"the {operation.title} is not cleaned up"
                assert view.tasks.by(pull=operation.id) == []
        for agent in self._cluster.agents.values():
            for name, files in agent.files.items():
                assert files.staging_for in ("", *active_ids), f"{name} is left behind"
                assert files.copy_of or not files.is_outdated, f"{name} is outdated, and unmarked"

    def _enter_phase(self, operation):
        if operation.phase is Phase.PREPARING and operation.kind is Kind.BACKUP:
            files = self._find(operation.source_node_id, operation.volumes[0])
            self._writes_at_start[operation.id] = [*files.writes] if files else []
        elif operation.phase is Phase.STARTING:
            self._switch(operation)
        elif operation.phase.is_final:
            self.outcomes[operation.kind, operation.phase] += 1
            if operation.phase is Phase.FAILED and operation.is_irreversible:
                self._may_be_replaced |= {self._current.get(key) for key in _list_keys(operation)}

    def _switch(self, operation):
        if operation.kind is Kind.BACKUP:
            _, writes = self._cluster.snapshots[operation.backup.result.snapshot_id]
            expected = self._writes_at_start[operation.id]
            self._require(writes[: len(expected)] == expected, "a backup lacks earlier writes")
            return
        for index, name in enumerate(operation.volumes):
            new = self._find(operation.target_node_id, name)
            if operation.kind is Kind.MOVE:
                old = self._find(operation.source_node_id, name)
                old.is_outdated = True
                self._require(new and new.writes == old.writes, f"a move lost writes to {name}")
            elif snapshot := operation.restore.volumes[index].snapshot:
                _, writes = self._cluster.snapshots[snapshot.ID]
                self._require(new and new.writes == writes, f"{name} is not its snapshot")
        for key in _list_keys(operation):
            if old := self._current.pop(key, None):
                self._require(self._exists(old), f"the {operation.title} has deleted the old data")
        self.switched += filter(None, map(self._cluster.view.claims.get, operation.claim_ids))

    def _check_home(self, claim_id, name, node_id):
        """Check that only a switch replaces a home's data. A restore installs just before it."""
        files = self._find(node_id, name)
        known = self._current.get((claim_id, name))
        operations = self._cluster.view.volume_operations.by(claim=claim_id)
        is_installing = any(o.is_irreversible and o.holds_claims for o in operations)
        if known is None or (known is not files and known in self._may_be_replaced):
            self._current[claim_id, name] = files
        elif is_installing:
            self._require(self._exists(known), f"a restore has deleted the old data of {name}")
        else:
            self._require(files is known, f"{name} on {node_id} is not the data that it was")

    def _find(self, node_id, name):
        return self._cluster.agents[node_id].files.get(name)

    def _exists(self, files):
        return any(files in agent.files.values() for agent in self._cluster.agents.values())

    def _require(self, condition, violation):
        if not condition:
            self.violations.append(violation)


def _list_keys(operation):
    return [(claim_id, name) for claim_id in operation.claim_ids for name in operation.volumes]
