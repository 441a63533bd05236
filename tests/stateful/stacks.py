"""Deploys and rollbacks of one stack, and the model of their results."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from manager.rollouts.core.release import find_blocker
from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.stacks.core.refusals import HazardsNotAccepted
from manager.stacks.deploy import deploy_stack
from manager.stacks.manual_rollback import roll_back_stack
from manager.state.core.secret_references import clear_version_ids
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.rollouts import active_rollout
from skep.api.access.principal import SYSTEM
from skep.api.labels.table.rollouts import AUTO_ROLLBACK
from skep.api.labels.table.services import VOLUME_USE
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.deploys.stacks import (
    NAMESPACE_LABEL,
    DeployState,
    StackDeployRequest,
    StackRollbackRequest,
    StackSpec,
)
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import ServiceSpec
from tests.stateful import invariants
from tests.stateful.cluster import Cluster
from tests.stateful.disk import IMAGE_WITH_VOLUME
from tests.stateful.specs import KINDS, content_values, with_container
from tests.unit.manager.orchestrator.core.world import replicas

_STACK, _KEY = "shop", "shop_key"
_UPLOADS = Mount(
    Type="volume",
    Source="shop_uploads",
    Target="/uploads",
    VolumeOptions=VolumeOptions(Labels={VOLUME_USE.name: "shared"}),
)

Release = dict[str, tuple[str, int | None]]
"""The image of each service, and the value of its key."""


def build_release(
    cluster: Cluster,
    kind: str,
    second: str,
    number: int,
    crashing: str,
    *,
    has_data: bool = False,
    is_watched: bool = False,
) -> StackSpec:
    """Return a stack with new images and a new key. The tasks of `crashing` will fail.

    has_data: both services share a volume, and there is a database with a volume of its image.
    is_watched: the release is judged as a whole, and has a watch period.
    """
    cluster.crashing_images.add(f"{crashing}:{number}")
    secrets = [SecretReference(SecretName=n, File=FileTarget(Name=n)) for n in (_KEY, "password")]

    def build_service(name: str, spec: ServiceSpec) -> ServiceSpec:
        spec = with_container(spec, Image=f"{name}:{number}", Secrets=secrets)
        if has_data and name != IMAGE_WITH_VOLUME:
            spec = with_container(spec, Mounts=[*spec.TaskTemplate.ContainerSpec.Mounts, _UPLOADS])
        template = replace(spec.TaskTemplate, Networks=[NetworkAttachmentConfig(Target="front")])
        if is_watched:
            spec = replace(spec, Labels=spec.Labels | {AUTO_ROLLBACK.name: "1m"})
        mode = "global" if spec.Mode.Global else "replicated"  # a service keeps its mode
        return replace(spec, Name=f"{_STACK}_{name}_{mode}", TaskTemplate=template)

    services = [build_service("web", KINDS[kind]), build_service(second, KINDS["plain"])]
    if has_data:
        database = replace(KINDS["auto-rollback"], Mode=replicas(1))
        services.append(build_service(IMAGE_WITH_VOLUME, database))
    return StackSpec(
        Name=_STACK,
        Services=services,
        Secrets=[SecretSpec(Name=_KEY, Data=b"%d" % number)],
    )


async def _accept_hazards(send, request):
    """Send a request as a user who accepts each hazard, since releases drop ports and volumes."""
    while True:
        try:
            return await send(request, SYSTEM)
        except HazardsNotAccepted as refusal:
            names = re.findall(r"--accept (\S+)", refusal.message)
        assert set(names) - set(request.Accept)
        request = replace(request, Accept=[*request.Accept, *names])


@dataclass
class _Expectation:
    """updating: the services to be pruned, whose own update may still fail and roll back."""

    number: int
    before: Release
    after: Release
    updating: frozenset[str] = frozenset()


class StackModel:
    """The two states in which the deploy in progress may end."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._expected: _Expectation | None = None
        self._keys: set[int] = set()
        self._min_key = 0

    @property
    def services(self) -> list[Service]:
        return [s for s in self._cluster.services if s.spec.Labels.get(NAMESPACE_LABEL) == _STACK]

    @property
    def _latest(self) -> StackRevision | None:
        return max(self._cluster.view.stack_revisions, key=lambda r: r.number, default=None)

    @property
    def is_deploying(self) -> bool:
        """Whether a deploy is in progress, or may still be rolled back in its watch period."""
        latest = self._latest
        return latest is not None and (latest.is_watched or not latest.state.is_final)

    @property
    def is_waiting(self) -> bool:
        """Whether only time must pass: for a watch period, or for a rollout that is held back."""
        latest, view, now_ns = self._latest, self._cluster.view, self._cluster.clock.now_ns()
        rollouts = filter(None, (active_rollout(view, service.id) for service in self.services))
        is_held = any(find_blocker(view, rollout, now_ns) for rollout in rollouts)
        return is_held or (latest is not None and latest.is_watched)

    @property
    def key(self) -> int:
        """The current value of the stack's secret; 0 if there is none."""
        current = self._cluster.view.secrets.find(name=_KEY)
        return 0 if current is None else int(current.spec.Data)

    def with_old_key(self, spec: StackSpec, pick: int) -> StackSpec:
        """Return a release as an old checkout has it: with a key that was replaced, if any was."""
        old_keys = sorted(key for key in self._keys if key < self.key)
        data = b"%d" % old_keys[pick % len(old_keys)] if old_keys else spec.Secrets[0].Data
        return replace(spec, Secrets=[SecretSpec(Name=_KEY, Data=data)])

    async def rotate(self, key: int) -> None:
        self._expected = None
        await rotate_secret_or_config(self._cluster.env, SECRET, _KEY, b"%d" % key, SYSTEM)
        self._min_key = key

    async def deploy(self, spec: StackSpec) -> None:
        before, key, floor = self._read_release(), int(spec.Secrets[0].Data), self._find_floor()
        request = StackDeployRequest(Spec=spec, Prune=True, Deadline=60 * 10**9)
        response = await _accept_hazards(partial(deploy_stack, self._cluster.env), request)
        self._min_key = floor
        key = max(key, self.key)
        after = {s.Name: (invariants.image_of(s.TaskTemplate), key) for s in spec.Services}
        updating = frozenset(
            s.spec.Name
            for s in self.services
            if s.spec.Name not in after and s.update_status and s.update_status.State == "updating"
        )
        self._expected = _Expectation(response.Revision, before, after, updating)

    async def deploy_hotfix(self, spec: StackSpec, skips_canary: bool) -> None:
        """Replace the deploy in progress: a failure must return to the release before that one."""
        replaced, key = self._expected, int(spec.Secrets[0].Data)
        request = StackDeployRequest(
            Spec=spec, Prune=True, Deadline=60 * 10**9, Replace=True, SkipCanary=skips_canary
        )
        number = (await _accept_hazards(partial(deploy_stack, self._cluster.env), request)).Revision
        after = {s.Name: (invariants.image_of(s.TaskTemplate), key) for s in spec.Services}
        previous = self._cluster.view.stack_revisions.get(f"{_STACK}.{number - 1}")
        is_known = replaced is not None and previous.reason.endswith(f"by revision {number}")
        self._expected = (
            _Expectation(number, replaced.before, after, replaced.updating) if is_known else None
        )

    async def roll_back(self) -> None:
        before, floor = self._read_release(), self._find_floor()
        request = StackRollbackRequest(Deadline=60 * 10**9)
        response = await _accept_hazards(
            partial(roll_back_stack, self._cluster.env, _STACK), request
        )
        if not response.IsAborted:
            self._min_key = floor
        if not response.IsAborted and not response.IsUnchanged:
            pruned = {change.Name for change in response.Changes if change.Action == "remove"}
            after = {name: v for name, v in self._read_release().items() if name not in pruned}
            self._expected = _Expectation(response.Revision, before, after)

    def allow_change(self, service: Service) -> None:
        """Expect nothing of the deploy in progress if a user may change one of its services."""
        if service.spec.Name.startswith(_STACK):
            self._expected = None

    def may_roll_back(self, service: Service) -> bool:
        """Return whether a deploy in progress may still return a service to an older spec."""
        return service in self.services and self.is_deploying

    def check_ends_whole(self) -> None:
        """Check that a deploy which has just ended has changed everything or nothing."""
        latest, expected = self._latest, self._expected
        if expected is None or latest is None or not latest.state.is_final:
            return
        self._expected = None
        assert latest.number == expected.number
        assert latest.state is not DeployState.SUPERSEDED, latest.reason
        is_deployed = latest.state is DeployState.DEPLOYED
        release = self._read_release()
        before = expected.before | {n: release[n] for n in expected.updating if n in release}
        if latest.watch is not None and not is_deployed:  # that rollback keeps the deployed key
            before = {name: (image, key and self.key) for name, (image, key) in before.items()}
        assert release == (expected.after if is_deployed else before)

    def check_keeps_rotations(self) -> None:
        """Check that no deploy or rollback has undone a rotation that came before it."""
        if not self.key:
            self._keys, self._min_key = set(), 0
        assert self.key >= self._min_key, "a rotation was undone"
        self._keys |= {self.key} - {0}

    def _find_floor(self) -> int:
        """Return the current key, unless its rotation has failed in every service."""
        view, keys = self._cluster.view, []
        for service in self.services:
            is_paused = service.update_status and service.update_status.State == "paused"
            specs = filter(None, (service.spec, is_paused and service.previous_spec))
            values = (content_values(view, spec.TaskTemplate).get(_KEY) for spec in specs)
            keys.append(min(filter(None, values), default=0))
        return max(keys, default=0) or self.key

    def check_at_rest(self) -> None:
        """Check that the deploy has ended or is paused, and that revisions have their keys."""
        latest, view = self._latest, self._cluster.view
        assert latest is None or latest.state.is_final or latest.state is DeployState.PAUSED
        for revision in view.stack_revisions:
            assert all(content.id in view.secrets for content in revision.snapshot.contents)

    def _read_release(self) -> Release:
        """Return the stack's release; in a rollout of new code, that of the stable side."""
        view, templates = self._cluster.view, {}
        for service in self.services:
            own = service.spec.TaskTemplate
            stable = invariants.stable_template(view, service) or own
            is_rotation = clear_version_ids(stable) == clear_version_ids(own)
            templates[service.spec.Name] = own if is_rotation else stable
        return {
            name: (invariants.image_of(template), content_values(view, template).get(_KEY))
            for name, template in templates.items()
        }
