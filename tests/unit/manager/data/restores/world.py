"""Restores on the simulated cluster, whose nodes keep one text as the data of each volume."""

from __future__ import annotations

import asyncio
import base64
import re
from hashlib import sha256

import msgspec
from msgspec.structs import replace

from manager.data.drivers import create_drivers
from manager.data.operations.loop import OperationLoop
from manager.data.restores.recover import recover_nodes
from manager.data.restores.restore import restore_volume
from manager.data.restores.snapshots import list_snapshots
from manager.inventory.reports import store_report
from manager.state.queries.targets import is_live_task
from manager.state.refs import get_cluster
from skep.api.types.data import volume_steps as steps
from skep.api.types.data.node_volumes import InventoryReport, ReportedVolume
from skep.api.types.data.restores import RecoveryRequest, VolumeRestoreRequest
from skep.api.types.tasks import TaskState
from skep.process.times import HOUR_NS, to_api_time
from tests.fakes.tunnels import FakeStream, FakeTunnels
from tests.stateful.cluster import NODES
from tests.unit.manager.access.admission.harness import Teams
from tests.unit.manager.orchestrator.claims.world import list_running_nodes
from tests.unit.manager.stacks.harness import stack

REPOSITORY = b"RESTIC_REPOSITORY=/srv/backups\nRESTIC_PASSWORD=password\n"
DUMP_LABELS = {"skep.backup.dump": "dump", "skep.backup.load": "load"}
FETCH_S = 5


class Nodes(FakeTunnels):
    """Takes steps. data, marks: by node and volume, its text and the fields of its report."""

    def __init__(self, world) -> None:
        super().__init__()
        self.world = world
        self.snapshots = []
        self.listing_problem = ""
        self.texts = {}
        self.data = {}
        self.marks = {}
        self.errors = {}
        self.taken = []
        self.step_s = 0
        self.refused_install = ""

    async def open(self, node_id, request):
        if request.path != steps.STEP_PATH:
            return await super().open(node_id, request)
        step = msgspec.json.decode(request.body, type=steps.VolumeStep)
        self.taken.append(type(step))
        if isinstance(step, steps.FetchSnapshot):
            await asyncio.sleep(FETCH_S)
        elif self.step_s:
            await asyncio.sleep(self.step_s)
        event = steps.StepEvent(Error=self.errors.get(type(step), ""))
        if isinstance(step, steps.InstallVolume) and step.Volume.Name == self.refused_install:
            event = steps.StepEvent(Error="disk error")
        if not event.Error:
            result = self._take(node_id, step)
            event = steps.StepEvent(Result=msgspec.Raw(msgspec.json.encode(result)))
            await self.report(node_id)
        return FakeStream(200, msgspec.json.encode(event))

    async def report(self, node_id):
        names = sorted(self.world.agents[node_id].disk.volumes)
        volumes = [
            ReportedVolume(Name=name, **self.marks.get((node_id, name), self._guess_owner(name)))
            for name in names
            if not name.startswith(("/", "skep-staging-"))
        ]
        await store_report(self.world.leader.store, node_id, InventoryReport(Volumes=volumes))

    def _guess_owner(self, name):
        return {"Owner": name.partition("_")[0]}

    def _take(self, node_id, step):
        volumes = self.world.agents[node_id].disk.volumes
        match step:
            case steps.ListSnapshots() if self.listing_problem:
                return steps.PartialSnapshots(self.snapshots, self.listing_problem)
            case steps.ListSnapshots():
                return [s for s in self.snapshots if step.Volume in ("", s.Volume)]
            case steps.FetchSnapshot() | steps.CreateStaging():
                name = steps.build_staging_name(step.OperationID, step.Index)
                volumes.add(name)
                is_fetch = isinstance(step, steps.FetchSnapshot)
                self.data[node_id, name] = self.texts[step.Snapshot.ID] if is_fetch else "loaded"
            case steps.InstallVolume() if step.Source not in volumes and step.KeptName in volumes:
                return steps.KeptCopy(step.KeptName)  # a repeated step
            case steps.InstallVolume():
                name = step.Volume.Name
                kept = self._retire(node_id, name, step.KeptName)
                self._rename(node_id, step.Source, name, Owner=step.Volume.Owner)
                return kept
            case steps.RetireVolume():
                return self._retire(node_id, step.Name, step.KeptName)
            case steps.DiscardStaging():
                volumes -= {name for name in volumes if step.OperationID in name}
        return steps.StepDone()

    def _retire(self, node_id, name, kept_name):
        agent = self.world.agents[node_id]
        if name not in agent.disk.volumes:
            return steps.KeptCopy()
        assert not any(
            name in c.volumes and c.state is TaskState.RUNNING for c in agent.containers.values()
        )
        self._rename(node_id, name, kept_name, CopyOf=name, **self._guess_owner(name))
        return steps.KeptCopy(kept_name)

    def _rename(self, node_id, old, new, **marks):
        volumes = self.world.agents[node_id].disk.volumes
        volumes.remove(old)
        volumes.add(new)
        self.data[node_id, new], self.marks[node_id, new] = (
            self.data.pop((node_id, old), "live"),
            marks,
        )


class Restores(Teams):
    """The scopes `shop` and `blog`, and the swarm's repository `backups`."""

    def __init__(self) -> None:
        super().__init__()
        self.nodes = self.leader.tunnels = Nodes(self)
        self.add_secret("root", "backups", {"Data": base64.b64encode(REPOSITORY).decode()})
        self.change_cluster(lambda c: replace(c, spec=_label(c.spec), backup_writer_id="writer"))
        self.run_operations()

    def run_operations(self):
        loop = OperationLoop(self.leader.store, self.clock, self.nodes.open, create_drivers())
        self.leader._spawn(loop.run())

    def replace_leader(self, after_s=1, *, from_snapshot=True):
        super().replace_leader(after_s, from_snapshot=from_snapshot)
        self.run_operations()

    def change_cluster(self, change):
        self.call(
            self.env.store.update(lambda tx: tx.clusters.update(change(get_cluster(tx.clusters))))
        )

    def run(self, *services, **options):
        """Deploy the stack `shop`; return the node of its first service."""
        self.deploy(stack(*services), **options)
        self.report_all()
        return list_running_nodes(self, services[0].Name.removeprefix("shop_"))[0]

    def report_all(self):
        for node_id in NODES:
            self.call(self.nodes.report(node_id))

    def back_up(self, volume, text="backup", age_h=1, **fields):
        """Put a snapshot into the repository, and return it."""
        defaults = {
            "ID": sha256(f"{len(self.nodes.snapshots)}".encode()).hexdigest(),
            "Time": to_api_time(self.env.store.now_ns() - age_h * HOUR_NS),
            "Owner": volume.partition("_")[0],
            "ClusterID": get_cluster(self.view.clusters).id,
            "WriterID": "writer",
        }
        snapshot = steps.Snapshot(Volume=volume, SizeBytes=len(text), **defaults | fields)
        self.nodes.snapshots.append(snapshot)
        self.nodes.texts[snapshot.ID] = text
        return snapshot

    def list_snapshots(self, user="root", volume="", repository=""):
        listing = list_snapshots(self.env_of(user), self.nodes.open, volume, repository)
        return self.call(listing)

    def start_restore(self, volume, user="root", **fields):
        request = VolumeRestoreRequest(Volume=volume, **fields)
        return self.call(restore_volume(self.env_of(user), self.nodes.open, request))

    def restore(self, volume, user="root", **fields):
        return self.finish(self.start_restore(volume, user, **fields))

    def start_recovery(self, node_id="", user="root", **fields):
        request = RecoveryRequest(Node=node_id and f"host-{node_id}", **fields)
        env = self.env_of(user)
        return self.call(
            recover_nodes(env, self.nodes.open, self.leader.sessions.is_still_running, request)
        )

    def recover(self, node_id="", user="root", **fields):
        plan = self.start_recovery(node_id, user, **fields)
        for group in plan.Groups:
            if group.OperationID:
                self.finish(group)
        return plan

    def finish(self, plan):
        """Let time pass until a restore has ended, and return its operation."""
        for _ in range(1000):
            self.wait(1)
            if not self.view.volume_operations.require(plan.OperationID).is_active:
                self.wait(2)
                return self.view.volume_operations.require(plan.OperationID)
        raise AssertionError(self.view.volume_operations.require(plan.OperationID))

    def lose(self, node_id):
        self.cut_off(node_id, loses_power=True)
        self.wait(30)

    def read(self, node_id):
        """Return a node's data by volume; the names of copies lack the operation's id."""
        return {
            re.sub(r"(\.[a-z]+)-\w{8}$", r"\1", name): self.nodes.data.get((node_id, name), "live")
            for name in self.agents[node_id].disk.volumes
        }

    def list_task_ids(self, name):
        return [
            task.id for task in self.view.tasks.by(service=self.get(name).id) if is_live_task(task)
        ]


def _label(spec):
    return replace(spec, Labels={**spec.Labels, "skep.backup.repository": "backups"})


def find_other(*node_ids):
    return next(node_id for node_id in NODES if node_id not in node_ids)


def end(world, task, state):
    world.agents[task.node_id]._enter(task.id, state)
