"""The Hypothesis state machine: user operations, faults, and the invariants of the cluster.

To add an operation, write a `@rule` that passes it to `self.attempt` with the errors that may
refuse it. To add a property, write an `@invariant`. A kind of service is a row of `specs.KINDS`.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Coroutine
from itertools import count
from typing import Any

from hypothesis import currently_in_test_context, note
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from msgspec.structs import replace

from manager.gateway.core.admission import HostTaken
from manager.networks.operations import create_network, remove_network
from manager.nodes.operations import update_node
from manager.orchestrator.claims.operations import ClaimInUse, release_claim
from manager.orchestrator.drain.operations import drain_node
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.core.release import ReleaseFailing
from manager.rollouts.operations import control_rollout
from manager.secrets.operations import create_object, remove_object
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.services.revisions import retry_rollout, roll_back_to_revision
from manager.services.update import roll_back_service, update_service
from manager.stacks.core.refusals import DeployInProgress, StackRefused
from manager.state.objects.service import Service
from manager.state.queries.revisions import revisions_of
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import (
    InvalidSpec,
    NetworkUsed,
    NoPreviousSpec,
    NoSuchService,
    ReferencesMissing,
    StaleVersion,
    UsedByServices,
)
from skep.api.errors import Conflict, NotFound, SkepError
from skep.api.labels.secret_variables import parse_variables
from skep.api.labels.tasks import with_task_labels
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.nodes import DrainRequest
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState
from skep.signatures.core.rules import UntrustedImage
from skep.vault.errors import VaultSealed
from tests.stateful import (
    autoscale,
    claims,
    gateway,
    generated,
    invariants,
    one_offs,
    stacks,
    synced,
    trust,
    versions,
)
from tests.stateful.cluster import NODES, Cluster
from tests.stateful.drain_plans import check_drain_plan
from tests.stateful.specs import (
    CONTENTS,
    KINDS,
    NETWORKS,
    REFERENCES,
    content_values,
    toggle_reference,
    with_release,
    with_route,
)
from tests.unit.manager.orchestrator.core.world import replicas

_MAX_SERVICES = 3
_QUIET_S = 20

kinds = st.sampled_from([*KINDS])
nodes = st.sampled_from(NODES)
# Services are drawn by position, so that the printed steps of a failing example can be run again.
picks = st.integers(0, _MAX_SERVICES + 1)
# The time after an operation: long enough to settle, within a task's start, or none.
pauses = st.sampled_from([8, 0.3, 0])
hosts = st.sampled_from(["shop.test", "blog.test", "", None])
has_services = precondition(lambda self: self.cluster.services)


class ClusterMachine(RuleBasedStateMachine):
    """A cluster, and the model of the guarantees to its users.

    least_values: by service and name, the oldest value of a secret or config that it may still use.
    data_nodes: by slot of a stateful service, the node that has its data.
    volume_nodes: the same by volume of the stack.
    autoscaled: the autoscaled services, as of the last check.
    completed: by job, the slots with a completed task, and the tasks that they had at that time.
    """

    cluster_type = Cluster
    converge_s = 400

    def __init__(self) -> None:
        super().__init__()
        self.cluster = self.cluster_type()
        self.min_values: dict[str, dict[str, int]] = {}
        self.completed: dict[str, dict[int | str, set[str]]] = {}
        self.earlier_runs: set[str] = set()
        self.data_nodes: dict[str, str] = {}
        self.volume_nodes: dict[str, str] = {}
        self.autoscaled: dict[str, Service] = {}
        self.stack = stacks.StackModel(self.cluster)
        self.versions = versions.VersionModel(self.cluster)
        self.numbers = count(1)
        self.requests: Counter[tuple] = Counter()

    def teardown(self) -> None:
        try:
            if sys.exception() is None:  # every example that has not failed ends by converging
                self.converge(finishes_rollouts=True)
        finally:
            self.cluster.close()

    def attempt(self, operation: Coroutine[Any, Any, Any], *refusals: type[SkepError]) -> bool:
        """Run an operation; return False if it was refused with one of these errors."""
        # A renewal or a sync may be committed just before.
        if generated.is_scheduled(self.cluster) or synced.exists(self.cluster):
            refusals += (StaleVersion,)
        if self.stack.is_deploying:  # its rollback or prune may be committed just before
            refusals += (NoSuchService, StaleVersion)
        try:
            self.cluster.call(operation)
        except refusals as error:
            if currently_in_test_context():  # not when printed steps are run again
                note(f"# refused: {error.message}")
            return False
        return True

    def pick(self, position: int) -> Service:
        services = self.cluster.services
        service = services[position % len(services)]
        self.stack.allow_change(service)
        return service

    def update(self, service: Service, spec: ServiceSpec, *refusals: type[SkepError]) -> None:
        version = service.meta.version_index
        if self.attempt(update_service(self.cluster.env, service.id, version, spec), *refusals):
            self.expect_new_run(service)

    def expect_new_run(self, service: Service) -> None:
        """Record that a user changed a service: a job then runs again."""
        self.completed.pop(service.id, None)
        tasks = self.cluster.view.tasks.by(service=service.id)
        if service.job is not None:
            self.earlier_runs |= {t.id for t in tasks if t.job_iteration <= service.job.iteration}

    # Services

    @initialize(
        first=st.sampled_from(["canary", "blue-green", "auto-rollback", "global-canary"]),
        second=kinds,
        host=hosts,
        backlog=st.sampled_from([None, None, 40, 0]),
    )
    def deploy(
        self, first: str, second: str, host: str | None = None, backlog: int | None = None
    ) -> None:
        """Start in the middle of an update, where most features meet."""
        self.create_missing_references()
        self.create(first, pause_s=2)
        if host is not None:
            self.set_route(0, host, pause_s=0)
        if backlog is not None:
            self.deploy_autoscaled(0, backlog, pause_s=0)
        self.update_image(0, crashes=False, pause_s=0)
        self.create(second, pause_s=2)

    @precondition(lambda self: len(self.cluster.services) < _MAX_SERVICES)
    @rule(kind=kinds, pause_s=pauses)
    def create(self, kind: str, pause_s: float) -> None:
        spec = replace(KINDS[kind], Name=f"{kind}-{next(self.numbers)}")
        for name in ("password", "settings", "front"):
            spec = toggle_reference(self.cluster.view, spec, name)
        self.cluster.call(create_service(self.cluster.env, spec))
        self.cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, crashes=st.booleans(), pause_s=pauses)
    def update_image(self, pick: int, crashes: bool, pause_s: float) -> None:
        service, image = self.pick(pick), f"app:{next(self.numbers)}"
        if crashes:
            self.cluster.crashing_images.add(image)
        self.update(service, with_release(service.spec, image))
        self.cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, name=st.sampled_from(REFERENCES), pause_s=pauses)
    def add_or_drop_reference(self, pick: int, name: str, pause_s: float) -> None:
        service = self.pick(pick)
        spec = toggle_reference(self.cluster.view, service.spec, name)
        # A rollout cannot take a network from the old side, and a variable keeps its config.
        may_be_needed = name in NETWORKS or name in parse_variables(spec.Labels).values()
        self.update(service, spec, *([InvalidSpec] if may_be_needed else []))
        self.cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, kind=st.sampled_from(["plain", "canary", "blue-green"]), pause_s=pauses)
    def change_strategy(self, pick: int, kind: str, pause_s: float) -> None:
        service = self.pick(pick)
        if service.job is None:
            labels = with_task_labels(KINDS[kind].Labels, service.spec.Labels)
            self.update(service, replace(service.spec, Labels=labels))
        self.cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, number=st.integers(0, 4), pause_s=pauses)
    def scale(self, pick: int, number: int, pause_s: float) -> None:
        service = self.pick(pick)
        if service.spec.Mode.Replicated is not None:
            self.update(service, replace(service.spec, Mode=replicas(number)))
            self.autoscaled.pop(service.id, None)
        self.cluster.wait(pause_s)

    @precondition(lambda self: any(not r.is_finished for r in self.cluster.view.rollouts))
    @rule(
        pick=picks,
        command=st.sampled_from([RolloutCommand.PROMOTE, RolloutCommand.ABORT, *RolloutCommand]),
        pause_s=pauses,
    )
    def steer(self, pick: int, command: RolloutCommand, pause_s: float) -> None:
        rollouts = [rollout for rollout in self.cluster.view.rollouts if not rollout.is_finished]
        service_id = rollouts[pick % len(rollouts)].id
        self.attempt(control_rollout(self.cluster.env, service_id, command), Conflict, NotFound)
        self.cluster.wait(pause_s)

    @precondition(lambda self: self.cluster.services and len(self.cluster.view.rollouts))
    @rule(pick=picks, pause_s=pauses)
    def retry(self, pick: int, pause_s: float) -> None:
        operation = retry_rollout(self.cluster.env, self.pick(pick).id, SYSTEM)
        self.attempt(operation, Conflict, NotFound, InvalidSpec, UntrustedImage)
        self.cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, pause_s=pauses)
    def roll_back(self, pick: int, pause_s: float) -> None:
        service = self.pick(pick)
        is_abort = invariants.rollout_of(self.cluster.view, service) is not None
        operation = roll_back_service(self.cluster.env, service.id, service.meta.version_index)
        refusals = [NoPreviousSpec, ReferencesMissing, HostTaken]
        refusals += [] if is_abort else [UntrustedImage]
        if self.attempt(operation, *refusals) and not is_abort:
            self.min_values.pop(service.id, None)
            self.expect_new_run(service)
        self.cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, back=st.integers(1, 4), pause_s=pauses)
    def return_to_revision(self, pick: int, back: int, pause_s: float) -> None:
        service = self.pick(pick)
        revision = revisions_of(self.cluster.view, service.id)[-back - 1 :][0]
        operation = roll_back_to_revision(self.cluster.env, service.id, revision.number, SYSTEM)
        if self.attempt(operation, ReferencesMissing, UntrustedImage):
            self.min_values.pop(service.id, None)
            self.expect_new_run(service)
        self.cluster.wait(pause_s)

    @precondition(lambda self: len(self.cluster.services) > 1)
    @rule(pick=picks, pause_s=pauses)
    def remove_service(self, pick: int, pause_s: float) -> None:
        self.attempt(remove_service(self.cluster.env, self.pick(pick).id))
        self.cluster.wait(pause_s)

    @precondition(lambda self: any(claim.node_id for claim in self.cluster.view.claims))
    @rule(pick=picks, pause_s=pauses)
    def release_claim(self, pick: int, pause_s: float) -> None:
        names = sorted(claim.name for claim in self.cluster.view.claims if claim.node_id)
        name = names[pick % len(names)]
        if self.attempt(release_claim(self.cluster.env, name), ClaimInUse):
            self.data_nodes.pop(name, None)
            kept = {source for claim in self.cluster.view.claims for source in claim.sources}
            self.volume_nodes = {v: node for v, node in self.volume_nodes.items() if v in kept}
        self.cluster.wait(pause_s)

    # Autoscaling

    @has_services
    @rule(pick=picks, backlog=st.sampled_from([40, 0, 10, None]), pause_s=pauses)
    def deploy_autoscaled(self, pick: int, backlog: int | None, pause_s: float) -> None:
        """Change the load, or with None its source's health; then deploy a file with 1 replica."""
        metrics = self.cluster.leader.metrics
        metrics.is_down = backlog is None
        if backlog is not None:
            metrics.values["backlog"] = backlog
        self.cluster.wait(pause_s)
        self.check_all()
        service = self.pick(pick)
        if service.spec.Mode.Replicated is not None:
            template = replace(service.spec.TaskTemplate, Runtime="")
            spec = replace(service.spec, Mode=replicas(1), TaskTemplate=template)
            self.update(service, autoscale.with_autoscaling(spec))

    # Stacks

    @rule(
        kind=st.sampled_from(["plain", "auto-rollback", "canary", "global", "global-canary"]),
        second=st.sampled_from(["api", "queue"]),
        crashing=st.sampled_from(["", "", "web", "api", "queue"]),
        pause_s=pauses,
        has_data=st.booleans(),
        is_watched=st.booleans(),
    )
    def deploy_stack(
        self,
        kind: str,
        second: str,
        crashing: str,
        pause_s: float,
        has_data: bool = False,
        is_watched: bool = False,
    ) -> None:
        self.create_missing_references()
        number = next(self.numbers)
        release = stacks.build_release(
            self.cluster, kind, second, number, crashing, has_data=has_data, is_watched=is_watched
        )
        self._start_stack_change(self.stack.deploy(release), pause_s)

    @precondition(lambda self: self.stack.is_deploying)
    @rule(
        kind=st.sampled_from(["plain", "auto-rollback", "canary", "global", "global-canary"]),
        second=st.sampled_from(["api", "queue"]),
        crashing=st.sampled_from(["", "web", "api", "queue"]),
        skips_canary=st.booleans(),
        pause_s=pauses,
    )
    def deploy_hotfix(
        self, kind: str, second: str, crashing: str, skips_canary: bool, pause_s: float
    ) -> None:
        self.create_missing_references()
        release = stacks.build_release(self.cluster, kind, second, next(self.numbers), crashing)
        self._start_stack_change(self.stack.deploy_hotfix(release, skips_canary), pause_s)

    @precondition(lambda self: len(self.cluster.view.stack_revisions))
    @rule(pause_s=pauses)
    def roll_back_stack(self, pause_s: float) -> None:
        self._start_stack_change(self.stack.roll_back(), pause_s)

    @precondition(lambda self: self.stack.key)
    @rule(pick=picks, crashing=st.sampled_from(["", "", "web"]), pause_s=pauses)
    def deploy_old_checkout(self, pick: int, crashing: str, pause_s: float) -> None:
        self.create_missing_references()
        release = stacks.build_release(self.cluster, "plain", "api", next(self.numbers), crashing)
        self._start_stack_change(self.stack.deploy(self.stack.with_old_key(release, pick)), pause_s)

    @precondition(lambda self: self.stack.key)
    @rule(pause_s=pauses)
    def rotate_stack_key(self, pause_s: float) -> None:
        self.attempt(self.stack.rotate(next(self.numbers)), NotFound)
        self.cluster.wait(pause_s)

    def _start_stack_change(self, operation: Coroutine[Any, Any, None], pause_s: float) -> None:
        if self.attempt(operation, StackRefused, DeployInProgress, NotFound):
            for service in self.stack.services:
                self.min_values.pop(service.id, None)
        self.cluster.wait(pause_s)

    # Signed images

    @has_services
    @rule(
        pick=picks,
        accepted=st.sampled_from([*trust.SIGNERS, None]),
        signer=st.sampled_from(trust.SIGNERS),
        pause_s=pauses,
    )
    def deploy_signed(self, pick: int, accepted: str | None, signer: str, pause_s: float) -> None:
        """Change the policy, then an image: only the accepted signer's is stored, and pinned."""
        cluster, tag = self.cluster, f"signed:{next(self.numbers)}"
        trust.set_signer(cluster, accepted)
        pinned = cluster.leader.images.push(tag, signer)
        if cluster.services:
            service = self.pick(pick)
            refusals = [] if accepted in (None, signer) else [UntrustedImage]
            self.update(service, with_release(service.spec, tag), *refusals)
            images = {invariants.image_of(other.spec.TaskTemplate) for other in cluster.services}
            assert accepted is None or tag not in images, "an image was not pinned"
            assert accepted == signer or pinned not in images, "an untrusted image was stored"
        cluster.wait(pause_s)

    # The gateway

    @has_services
    @rule(pick=picks, host=hosts, pause_s=pauses)
    def set_route(self, pick: int, host: str | None, pause_s: float) -> None:
        service = self.pick(pick)
        if service.job is None:
            self.update(service, with_route(service.spec, host), HostTaken, InvalidSpec)
        self.cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, fails=st.booleans())
    def send_requests(self, pick: int, fails: bool) -> None:
        """Send requests: a new image that fails them all loses its share, and no other does."""
        cluster, service = self.cluster, self.pick(pick)
        has_two = invariants.has_two_images(cluster.view, service)
        images = {invariants.image_of(service.spec.TaskTemplate)} if fails and has_two else set()
        failing = {
            endpoint.id
            for agent in cluster.agents.values()
            for endpoint in gateway.routes_of(agent)
            if images and endpoint.id == service.id
            and (split := endpoint.http.split).canaries and 0 < split.share < 100
            and len(split.canaries) < len(endpoint.targets)
        }  # fmt: skip
        before = {rollout.id: rollout.reason for rollout in cluster.view.rollouts}
        for _ in range(3):
            gateway.send_requests(cluster, images, self.requests)
            cluster.wait(0.01)
        for rollout in cluster.view.rollouts:
            if rollout.id in failing:
                assert rollout.share == 0, "a version that fails every request keeps its share"
            elif rollout.reason != before.get(rollout.id) and (
                rollout.id != service.id or not fails
            ):
                assert not rollout.reason.startswith("errors"), rollout.reason

    # Secrets, configs and networks

    @rule(name=st.sampled_from([*CONTENTS]), pause_s=pauses)
    def rotate(self, name: str, pause_s: float) -> None:
        """Rotate a value; it must reach every user, and outlast the rollout of an image."""
        self.create_missing_references()
        cluster, value = self.cluster, next(self.numbers)
        cluster.call(
            rotate_secret_or_config(cluster.env, CONTENTS[name], name, b"%d" % value, SYSTEM)
        )
        for service in cluster.services:
            values = content_values(cluster.view, service.spec.TaskTemplate)
            assert values.get(name, value) == value, f"the rotation missed {service.spec.Name}"
            if invariants.has_two_images(cluster.view, service):
                stable = invariants.stable_template(cluster.view, service)
                values = content_values(cluster.view, stable)
                assert values.get(name, value) == value, "the rotation missed the stable side"
                self.min_values.setdefault(service.id, {})[name] = value
        cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, pause_s=pauses)
    def use_generated_secret(self, pick: int, pause_s: float) -> None:
        """Give a service a secret that is renewed during all later steps."""
        spec = generated.build_spec(generated.NAME, renew=f"{generated.INTERVAL_S}s")
        if not generated.is_scheduled(self.cluster):
            generated.deploy(self.cluster, spec)
        secret, service = self.cluster.view.secrets.find(name=spec.Name), self.pick(pick)
        self.update(service, generated.with_secret(service.spec, secret))
        self.cluster.wait(pause_s)

    @rule(name=st.sampled_from([*CONTENTS]), number=st.integers(0, 3), pause_s=pauses)
    def roll_back_version(self, name: str, number: int, pause_s: float) -> None:
        """Roll a secret or config back; every user must get the restored value."""
        cluster, kind = self.cluster, CONTENTS[name]
        operation = roll_back_secret_or_config(cluster.env, kind, name, number, SYSTEM)
        if self.attempt(operation, Conflict, NotFound):
            value = int(cluster.view.rows(kind.table).find(name=name).spec.Data)
            for service in cluster.services:
                values = content_values(cluster.view, service.spec.TaskTemplate)
                assert values.get(name, value) == value, f"the rollback missed {service.spec.Name}"
                self.min_values.get(service.id, {}).pop(name, None)
        cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, is_sealed=st.booleans(), pause_s=pauses)
    def change_vault(self, pick: int, is_sealed: bool, pause_s: float) -> None:
        """Give a service the synced pair; then change the pair in Vault, and perhaps seal Vault."""
        cluster, vault = self.cluster, self.cluster.leader.vault
        if not synced.exists(cluster):
            synced.put_pair(cluster, 0)
        service = self.pick(pick)
        self.update(service, synced.with_pair(cluster, service.spec))
        synced.put_pair(cluster, next(self.numbers))
        vault.error = VaultSealed("Vault is sealed") if is_sealed else None
        cluster.wait(pause_s)

    @rule()
    def prune(self) -> None:
        """Remove every secret, config and network that the manager does not protect."""
        cluster = self.cluster
        for name, kind in CONTENTS.items():
            for version in cluster.view.rows(kind.table):
                # The policy may remove a version first.
                if version.spec.Name.startswith(name) and self.attempt(
                    remove_object(cluster.env, kind, version.id), UsedByServices, NotFound
                ):
                    self.versions.note_removal(name, version.id)
        for name in NETWORKS:
            self.attempt(remove_network(cluster.env, name), NetworkUsed, NotFound)

    @rule()
    def create_missing_references(self) -> None:
        cluster = self.cluster
        for name, kind in CONTENTS.items():
            if cluster.view.rows(kind.table).find(name=name) is None:
                labels = {"skep.keep-versions": str(versions.KEEP_COUNTS[name])}
                spec = kind.spec(Name=name, Labels=labels, Data=b"%d" % next(self.numbers))
                cluster.call(create_object(cluster.env, kind, spec))
        for name in NETWORKS:
            if cluster.view.networks.find(name=name) is None:
                cluster.call(create_network(cluster.env, NetworkCreateRequest(Name=name)))

    # Nodes and managers

    @rule(node_id=nodes, availability=st.sampled_from(["drain", "active", "pause"]), pause_s=pauses)
    def set_availability(self, node_id: str, availability: str, pause_s: float) -> None:
        node = self.cluster.view.nodes.require(node_id)
        spec = replace(node.spec, Availability=availability)
        self.cluster.call(update_node(self.cluster.env, node_id, node.meta.version_index, spec))
        self.cluster.wait(pause_s)

    @rule(
        node_ids=st.lists(nodes, min_size=1, max_size=2),
        deadline_s=st.sampled_from([60, 1]),
        pause_s=pauses,
    )
    def drain(self, node_ids: list[str], deadline_s: int, pause_s: float) -> None:
        request = DrainRequest(Deadline=deadline_s * 10**9)
        check_drain_plan(self.cluster, node_ids, request)
        for node_id in node_ids:
            self.cluster.call(drain_node(self.cluster.env, node_id, request))
        self.cluster.wait(pause_s)

    @rule(node_id=nodes, loses_power=st.booleans(), pause_s=st.sampled_from([25, 1]))
    def lose_or_regain_node(self, node_id: str, loses_power: bool, pause_s: float) -> None:
        if self.cluster.agents[node_id].is_cut_off:
            self.cluster.reconnect(node_id)
        else:
            self.cluster.cut_off(node_id, loses_power=loses_power)
        self.cluster.wait(pause_s)

    @has_services
    @rule(pick=picks, pause_s=pauses)
    def run_one_off(self, pick: int, pause_s: float) -> None:
        """Start a one-off task, whose client is then killed."""
        self.attempt(one_offs.start(self.cluster, self.pick(pick)), *one_offs.REFUSALS)
        self.cluster.wait(pause_s)

    @rule(node_id=nodes, pause_s=pauses)
    def kill_tasks(self, node_id: str, pause_s: float) -> None:
        self.cluster.agents[node_id].kill_all()
        self.cluster.wait(pause_s)

    @rule(node_ids=st.lists(nodes, min_size=1, max_size=3), pause_s=pauses)
    def end_leases(self, node_ids: list[str], pause_s: float) -> None:
        for node_id in node_ids:
            self.cluster.agents[node_id].end_leases()
        self.cluster.wait(pause_s)

    @rule(is_restart=st.booleans(), pause_s=pauses)
    def replace_leader(self, is_restart: bool, pause_s: float) -> None:
        self.cluster.replace_leader(20 if is_restart else 1, from_snapshot=is_restart)
        self.cluster.wait(pause_s)

    @rule(finishes_rollouts=st.booleans())
    def converge(self, finishes_rollouts: bool) -> None:
        """Once all faults are repaired, every service reaches its spec, and the cluster rests."""
        cluster = self.cluster
        generated.end_schedule(cluster)
        cluster.crashing_images.clear()
        cluster.leader.metrics.is_down = False
        cluster.leader.vault.error = None
        for node_id in NODES:
            cluster.reconnect(node_id)
            self.set_availability(node_id, "active", pause_s=0.1)
        one_offs.wait_for_leases(cluster)
        quiet_s, deadline_s = 0, cluster.clock.now_s() + self.converge_s
        while quiet_s < _QUIET_S:
            assert cluster.clock.now_s() < deadline_s, "the cluster does not come to rest"
            version = cluster.view.version
            gateway.send_requests(cluster, set(), self.requests)  # steps wait for requests
            cluster.wait(4)
            self.check_all()
            self._continue_paused(finishes_rollouts)
            is_busy = self.is_busy() or self.stack.is_waiting
            quiet_s = quiet_s + 4 if cluster.view.version == version and not is_busy else 0
        self.check_at_rest()
        assert [service.spec.Name for service in cluster.view.services if service.is_removed] == []
        gateway.check_hosts_served(cluster)
        autoscale.check_load_is_met(cluster)
        synced.check_follows_vault(cluster)
        invariants.check_ending_leases_are_replaced(cluster)
        one_offs.check_none_is_left(cluster)
        self.stack.check_at_rest()
        self.versions.check_at_rest()
        for service in cluster.services:
            invariants.check_converged(cluster, service)
            if service.job is None and invariants.rollout_of(cluster.view, service) is None:
                values = content_values(cluster.view, service.spec.TaskTemplate)
                if not self.stack.may_roll_back(service):
                    self.min_values[service.id] = values

    def is_busy(self) -> bool:
        """Return whether work goes on that does not write to the store."""
        return False

    def check_at_rest(self) -> None:
        """Check the properties that a subclass adds."""

    def _continue_paused(self, finishes_rollouts: bool) -> None:
        """Act as the user that a paused update or rollout waits for."""
        for service in self.cluster.services:
            rollout = invariants.rollout_of(self.cluster.view, service)
            status = service.update_status
            if rollout is None:
                if status is not None and "paused" in status.State and not status.CompletedAt:
                    self.update(service, service.spec)
            elif invariants.waits_for_user(service, rollout) and finishes_rollouts:
                command = (
                    RolloutCommand.ABORT
                    if invariants.has_no_replicas(service)
                    else RolloutCommand.PROMOTE
                )
                steering = control_rollout(self.cluster.env, service.id, command)
                self.attempt(steering, ReleaseFailing)

    # Properties

    @invariant()
    def check_all(self) -> None:
        invariants.check_references_exist(self.cluster)
        invariants.check_variables_follow_templates(self.cluster)
        invariants.check_traffic(self.cluster)
        gateway.check_routes(self.cluster)
        gateway.check_addresses(self.cluster)
        claims.check_slots_stay_with_their_data(self.cluster, self.data_nodes)
        claims.check_volumes_stay_on_one_node(self.cluster, self.volume_nodes)
        invariants.check_drains(self.cluster)
        autoscale.check_counts(self.cluster, self.autoscaled)
        generated.check_no_early_renewal(self.cluster)
        synced.check_pairs_match(self.cluster)
        self.stack.check_ends_whole()
        self.stack.check_keeps_rotations()
        self.versions.check()
        self._check_rotations_last()
        self._check_jobs_stay_completed()

    def _check_rotations_last(self) -> None:
        for service in self.cluster.services:
            values = content_values(self.cluster.view, service.spec.TaskTemplate)
            for name, minimum in self.min_values.get(service.id, {}).items():
                assert values.get(name, minimum) >= minimum, f"{service.spec.Name} lost a rotation"

    def _check_jobs_stay_completed(self) -> None:
        for service in self.cluster.services:
            tasks_by_slot: dict[int | str, set[str]] = {}
            tasks = self.cluster.view.tasks.by(service=service.id)
            tasks = [task for task in tasks if task.id not in self.earlier_runs]
            for task in tasks:
                tasks_by_slot.setdefault(task.slot or task.node_id, set()).add(task.id)
            completed = self.completed.setdefault(service.id, {})
            for task in tasks:
                if task.status.State is task.desired_state is TaskState.COMPLETE:
                    slot = task.slot or task.node_id
                    completed.setdefault(slot, tasks_by_slot[slot])
            for slot, task_ids in completed.items():
                assert tasks_by_slot.get(slot, set()) <= task_ids, f"{service.spec.Name} runs again"
