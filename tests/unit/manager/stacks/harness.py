"""A stack `shop` on the simulated cluster, which runs the real loops in virtual time."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.services.update import update_service
from manager.stacks.deploy import deploy_stack, plan_stack
from manager.stacks.manual_rollback import plan_rollback, roll_back_stack
from manager.stacks.status import inspect_stack
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.cluster_networks import EndpointSpec, NetworkAttachmentConfig, PortConfig
from skep.api.types.deploys.stacks import (
    NAMESPACE_LABEL,
    DeployState,
    StackDeployRequest,
    StackDeployResponse,
    StackHistoryEntry,
    StackPlan,
    StackRollbackPlan,
    StackRollbackRequest,
    StackSpec,
)
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import ServiceMode, ServiceSpec
from skep.api.types.tasks import TaskSpec, TaskState
from tests.stateful.cluster import Cluster
from tests.stateful.invariants import image_of, live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas, spec

BROKEN = "broken"
EXIT_1 = "task: non-zero exit (1)"
CANARY = {
    "skep.rollout.strategy": "canary",
    "skep.rollout.steps": "25:pause,100",
    "skep.rollout.bake": "5s",
}


def service(
    name: str,
    image: str = "v1",
    mode: ServiceMode | None = None,
    *,
    labels: dict[str, str] | None = None,
    secrets: tuple[str, ...] = (),
    networks: tuple[str, ...] = (),
    port: PortConfig | None = None,
    **options: Any,
) -> ServiceSpec:
    """Return a service as a stack file gives it: with names, and without ids."""
    attachments = [NetworkAttachmentConfig(Target=f"shop_{network}") for network in networks]
    references = [SecretReference(SecretName=s, File=FileTarget(Name=s)) for s in secrets]
    return replace(
        with_container(
            spec(mode or replicas(2), image, Networks=attachments, **options), Secrets=references
        ),
        Name=f"shop_{name}",
        Labels={NAMESPACE_LABEL: "shop", **(labels or {})},
        EndpointSpec=EndpointSpec(Ports=[port] if port else []),
    )


def stack(*services: ServiceSpec, key: bytes = b"") -> StackSpec:
    """Return the stack `shop`, with the networks of its services, and a secret if `key` is set."""
    networks = {n.Target for service in services for n in service.TaskTemplate.Networks}
    return StackSpec(
        Name="shop",
        Services=[*services],
        Networks=[NetworkCreateRequest(Name=name) for name in sorted(networks)],
        Secrets=[SecretSpec(Name="shop_key", Data=key)] if key else [],
    )


class Shop(Cluster):
    """The cluster, with the operations on the stack. Tasks of the image BROKEN crash."""

    def __init__(self) -> None:
        super().__init__()
        self.crashing_images.add(BROKEN)

    @property
    def revision(self) -> StackHistoryEntry:
        return inspect_stack(self.env, "shop").Revision

    @property
    def images(self) -> dict[str, list[str]]:
        """The images of the live tasks, by the short name of their service."""
        return {
            s.spec.Name.removeprefix("shop_"): [image_of(t.spec) for t in live_tasks(self.view, s)]
            for s in self.services
        }

    @property
    def secrets(self) -> dict[bytes, bool]:
        """The data of all secrets, and whether each is the newest version."""
        return {secret.spec.Data: "." not in secret.spec.Name for secret in self.view.secrets}

    def get(self, name: str) -> Service:
        return self.view.services.find(name=f"shop_{name}")

    def plan_crashes(self, image: str, after_s: float, error: str = EXIT_1) -> None:
        """Let the tasks of an image that start from now on fail after some time."""
        for agent in self.agents.values():
            agent.planned_exits[image] = after_s, TaskState.FAILED
            agent.exit_errors[image] = error

    def crash(self, name: str, spec: TaskSpec | None = None, slot: int = 0) -> None:
        """Let a service's first running task fail; if given, of a spec, and from a slot on."""
        tasks = [t for t in live_tasks(self.view, self.get(name)) if spec in (None, t.spec)]
        task = min(
            (t for t in tasks if t.running_ns and t.slot >= slot), key=lambda task: task.slot
        )

        async def fail() -> None:
            self.agents[task.node_id].fail(task.id)

        self.call(fail())
        self.wait(0.1)

    def set_level(self, level: CompatibilityLevel) -> None:
        def change(tx: Transaction) -> None:
            for cluster in [*tx.clusters]:
                tx.clusters.update(replace(cluster, compatibility_level=level))

        self.call(self.env.store.update(change))

    def plan(self, spec: StackSpec, **options: Any) -> StackPlan:
        return self.call(plan_stack(self.env, StackDeployRequest(Spec=spec, **options)))

    def list_stops(self, spec: StackSpec, **options: Any) -> list[str]:
        """Return the names of a deploy's blocking hazards."""
        return [hazard.Name for hazard in self.plan(spec, **options).Hazards if hazard.Name]

    def start(self, spec: StackSpec, **options: Any) -> StackDeployResponse:
        return self.call(deploy_stack(self.env, StackDeployRequest(Spec=spec, **options), SYSTEM))

    def deploy(self, spec: StackSpec, **options: Any) -> DeployState:
        self.start(spec, **options)
        return self.settle()

    def plan_rollback(self, **options: Any) -> StackRollbackPlan:
        return self.call(plan_rollback(self.env, "shop", StackRollbackRequest(**options)))

    def start_rollback(self, **options: Any) -> StackDeployResponse:
        return self.call(roll_back_stack(self.env, "shop", StackRollbackRequest(**options), SYSTEM))

    def roll_back(self, number: int = 0, **options: Any) -> DeployState:
        self.start_rollback(Revision=number, **options)
        return self.settle()

    def settle(self) -> DeployState:
        """Let time pass until the deploy has ended or paused."""
        for _ in range(2000):
            self.wait(1)
            state = self.revision.State
            if state.is_final or state is DeployState.PAUSED:
                return state
        raise AssertionError(inspect_stack(self.env, "shop"))

    def control(self, name: str, command: RolloutCommand) -> None:
        self.call(control_rollout(self.env, f"shop_{name}", command))

    def update(self, name: str, spec: ServiceSpec) -> None:
        """Update a service as `docker service update` does."""
        stored = self.get(name)
        self.call(update_service(self.env, stored.id, stored.meta.version_index, spec))
