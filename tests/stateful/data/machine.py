"""The state machine of a cluster with data: moves, backups and restores, faults and deploys."""

from __future__ import annotations

from hypothesis import strategies as st
from hypothesis.stateful import initialize, invariant, precondition, rule
from msgspec.structs import replace

from manager.data.backups.start import back_up_volumes
from manager.data.moves.start import move_volumes
from manager.data.operations.core.tasks import explain_delayed_stop
from manager.data.operations.queries import cancel_operation
from manager.data.restores.recover import recover_nodes
from manager.data.restores.restore import restore_volume
from manager.orchestrator.claims.operations import release_claim
from manager.services.create import create_service
from skep.api.errors import Conflict, InvalidArgument, NotFound, Unavailable
from skep.api.types.data.backups import BackupRequest
from skep.api.types.data.restores import RecoveryRequest, VolumeRestoreRequest
from skep.api.types.data.volume_operations import MoveRequest
from tests.stateful.cluster import NODES
from tests.stateful.data.cluster import DataCluster
from tests.stateful.machine import ClusterMachine, nodes, picks
from tests.stateful.specs import KINDS

_REFUSALS = (Conflict, InvalidArgument, NotFound, Unavailable)
_STEPS = ("CopyVolumes", "InstallVolume", "RetireVolume", "BackUpVolume", "FetchSnapshot")
_KEPT_RULES = {
    *("update_image", "scale", "steer", "remove_service", "deploy_stack", "roll_back_stack"),
    *("set_availability", "drain", "lose_or_regain_node", "kill_tasks", "replace_leader"),
    *("run_one_off", "converge", "create_missing_references"),
}

targets = st.sampled_from(["", *NODES])
# An operation of one volume takes about five seconds, so these pauses end in each of its phases.
pauses = st.sampled_from([0.5, 1.7, 3.3, 4.2, 5, 12])
faults = st.sampled_from(["", "", "leader", "cancel", "daemon", "partition", "power", *_STEPS])
has_volumes = precondition(lambda self: self.list_volumes())


class DataMachine(ClusterMachine):
    """Each operation gets a fault of its own, besides those that the other rules bring."""

    cluster_type = DataCluster
    converge_s = 1500

    def list_volumes(self):
        return sorted(
            {n for claim in self.cluster.view.claims if claim.node_id for n in claim.volumes}
        )

    def pick_volume(self, position):
        volumes = self.list_volumes()
        return volumes[position % len(volumes)]

    @initialize(stops=st.booleans())
    def deploy(self, stops):
        """Start with a stateful service, a stack that shares a volume, and a backup of each."""
        spec = KINDS["stateful"]
        labels = {**spec.Labels, "skep.backup.stop": str(stops).lower()}
        self.cluster.call(create_service(self.cluster.env, replace(spec, Name="db", Labels=labels)))
        self.deploy_stack("plain", "api", "", pause_s=12, has_data=True)
        request = BackupRequest(Volumes=self.list_volumes())
        self.cluster.call(back_up_volumes(self.cluster.env, request))
        self.cluster.wait(20)

    @has_volumes
    @rule(pick=picks, to=targets, pause_s=pauses, fault=faults, victim=picks)
    def move(self, pick, to, pause_s, fault, victim):
        request = MoveRequest(Volumes=[self.pick_volume(pick)], Node=to)
        self._operate(move_volumes(self.cluster.env, request), pause_s, fault, victim)

    @rule(node_id=nodes, pause_s=pauses, fault=faults, victim=picks)
    def move_all(self, node_id, pause_s, fault, victim):
        request = MoveRequest(FromNodes=[node_id])
        self._operate(move_volumes(self.cluster.env, request), pause_s, fault, victim)

    @has_volumes
    @rule(pick=picks, pause_s=pauses, fault=faults, victim=picks)
    def back_up(self, pick, pause_s, fault, victim):
        request = BackupRequest(Volumes=[self.pick_volume(pick)])
        self._operate(back_up_volumes(self.cluster.env, request), pause_s, fault, victim)

    @has_volumes
    @rule(pick=picks, to=targets, pause_s=pauses, fault=faults, victim=picks)
    def restore(self, pick, to, pause_s, fault, victim):
        cluster = self.cluster
        request = VolumeRestoreRequest(Volume=self.pick_volume(pick), Node=to, Replace=True)
        operation = restore_volume(cluster.env, cluster.open_stream, request)
        self._operate(operation, pause_s, fault, victim)

    @rule(node_id=nodes, loses_power=st.booleans(), pause_s=pauses, fault=faults, victim=picks)
    def lose_and_recover_node(self, node_id, loses_power, pause_s, fault, victim):
        cluster = self.cluster
        cluster.cut_off(node_id, loses_power=loses_power)
        cluster.wait(40)
        request, is_running = (
            RecoveryRequest(Node=node_id),
            cluster.leader.sessions.is_still_running,
        )
        operation = recover_nodes(cluster.env, cluster.open_stream, is_running, request)
        self._operate(operation, pause_s, fault, victim)

    @rule(pause_s=pauses)
    def regain_nodes(self, pause_s):
        for node_id in NODES:
            self.cluster.reconnect(node_id)
        self.cluster.wait(pause_s)

    @has_volumes
    @rule(pick=picks, pause_s=pauses)
    def release(self, pick, pause_s):
        names = sorted(claim.name for claim in self.cluster.view.claims if claim.node_id)
        if self.attempt(release_claim(self.cluster.env, names[pick % len(names)]), Conflict):
            self.cluster.model.forget_moves()
            self.data_nodes.clear()
            self.volume_nodes.clear()
        self.cluster.wait(pause_s)

    def _operate(self, start, pause_s, fault, victim):
        """Start an operation; after the pause, hit it, or its source or its target."""
        cluster = self.cluster
        self.attempt(start, *_REFUSALS)
        if not (active := self._list_active()):
            return
        operation = max(active, key=lambda operation: operation.sequence)
        node_ids = [id_ for id_ in (operation.source_node_id, operation.target_node_id) if id_]
        agent = cluster.agents[node_ids[victim % len(node_ids)]]
        agent.failing_step = fault if fault in _STEPS else ""
        cluster.wait(pause_s)
        match fault:
            case "leader":
                cluster.replace_leader(1, from_snapshot=bool(victim))
            case "cancel":
                self.attempt(cancel_operation(cluster.env, operation.id), Conflict)
            case "daemon":
                agent.restart_daemon()
                agent.connect(cluster.leader)
            case "partition" | "power":
                cluster.cut_off(agent.node_id, loses_power=fault == "power")

    def _list_active(self):
        return [
            operation for operation in self.cluster.view.volume_operations if operation.is_active
        ]

    def is_busy(self):
        """Return whether an operation has yet to end; one may wait for a paused rollout."""
        view, active = self.cluster.view, self._list_active()
        is_paused = any("rollout" in explain_delayed_stop(view, o) for o in active)
        cleans_up = any(o.cleanups for o in view.volume_operations if not o.is_active)
        return cleans_up or (bool(active) and not is_paused)

    def check_at_rest(self):
        self.cluster.model.check_at_rest()

    @invariant()
    def check_all(self):
        model = self.cluster.model
        for claim in model.switched:
            self.data_nodes[claim.name] = claim.node_id
            self.volume_nodes.update(dict.fromkeys(claim.sources, claim.node_id))
        model.switched.clear()
        self.cluster.write_everywhere()
        assert model.violations == []
        super().check_all()


# The other rules do not concern data, and would make the operations rare.
for _name, _member in vars(ClusterMachine).items():
    if hasattr(_member, "hypothesis_stateful_rule") and _name not in _KEPT_RULES:
        setattr(DataMachine, _name, None)
