"""Keep a stack on one node if a service finds the others through Docker's socket.

The socket shows the containers of one node. A *watcher* is a service that depends on this list,
such as Traefik's Docker provider, nginx-proxy or autoheal. A global service sees all nodes, and so
does a program that asks a manager for the swarm's services.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from skep.api.behavior_changes.v0_5 import SOCKET_STACKS
from skep.api.labels.table.privileges import SOCKET_ROLE
from skep.api.labels.table.services import SAME_NODE, STATEFUL
from skep.api.mount_targets import clean_target
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.stacks import StackDefaults, StackSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import Placement
from skep.client.compose.core.report import Report

_SOCKET: Final = re.compile(r"(/var)?/run(/user/\d+)?/(docker|skep)\.sock")
# Traefik's flags, variables, TOML and YAML, and the service discovery of Prometheus.
_SWARM_SETTING: Final = re.compile(
    r"^[^#\n]*(providers[._]swarm|swarm_?mode|dockerswarm_sd_configs)(?![=: \"']+false)"
    r"|^ {1,4}swarm:",
    re.IGNORECASE | re.MULTILINE,
)
_DOCKER_SETTING: Final = re.compile(
    r"^[^#\n]*(providers[._]docker|docker_sd_configs)(?!=false)|^ {1,4}docker:",
    re.IGNORECASE | re.MULTILINE,
)
_MANAGER_CONSTRAINTS: Final = ("node.role==manager", "node.role!=worker")
_ONE_NODE: Final = "Docker's socket shows only one node's containers"


def place_socket_users(stack: StackSpec, defaults: StackDefaults, report: Report) -> StackSpec:
    """Return the stack with `skep.same-node` on its services if it has a watcher, and add notes."""
    users = [s for s in stack.Services if _mounts_socket(s) or SOCKET_ROLE.is_set(s.Labels)]
    if not users:
        return stack
    # Read all services' settings, since a proxy may reach the socket through another service.
    settings = "\n".join(_iter_settings(stack))
    asks_swarm = bool(_SWARM_SETTING.search(settings))
    asks_docker = bool(_DOCKER_SETTING.search(settings)) and not asks_swarm
    watchers = {user.Name for user in users if SAME_NODE.read(user.Labels)}
    for user in (user for user in users if not SAME_NODE.is_set(user.Labels)):
        is_for_swarm = _is_global(user) or _needs_manager(user) or not _mounts_socket(user)
        if asks_swarm and not is_for_swarm:
            text = "treated as a client of the swarm's API, which only a manager's socket serves"
            remedy = "add the constraint `node.role == manager`, or `x-skep: {same-node: true}`"
        elif is_for_swarm and not asks_docker:
            continue
        elif _is_global(user) or len(stack.Services) == 1:
            text = f"{_ONE_NODE}, and other services may run elsewhere"
            remedy = "use `skep.http.host` or `--providers.swarm`, or constrain them to one node"
        elif defaults.includes(SOCKET_STACKS):
            watchers.add(user.Name)
            text = f"{_ONE_NODE}, so the stack stays on one node"
            remedy = (
                "set `x-skep: {same-node: true}` on this service to confirm, or `false` to let "
                "the stack spread"
            )
        else:
            text = f"{_ONE_NODE}, but the stack spreads over all nodes"
            remedy = "set `x-skep: {same-node: true}` on this service to keep the stack on one node"
        report.add_note("socket", f"service {user.Name}", text, remedy)
    return _with_labels(stack, watchers, report) if watchers else stack


def _with_labels(stack: StackSpec, watchers: set[str], report: Report) -> StackSpec:
    def label(spec: ServiceSpec) -> ServiceSpec:
        # A new label would run a finished job again.
        is_skipped = spec.Name not in watchers and spec.Mode.Replicated is None
        if is_skipped or SAME_NODE.is_set(spec.Labels):
            return spec
        if spec.Name not in watchers and _is_spread(spec):
            text = "spread over nodes as declared, so Docker's socket does not show all tasks"
            remedy = (
                "set `x-skep: {same-node: false}` to confirm, or `true` to run on the stack's node"
            )
            report.add_note("socket", f"service {spec.Name}", text, remedy)
            return spec
        return replace(spec, Labels={**spec.Labels, SAME_NODE.name: "true"})

    return replace(stack, Services=[*map(label, stack.Services)])


def _iter_settings(stack: StackSpec) -> Iterator[str]:
    for container in map(_get_container, stack.Services):
        yield from (*(container.Command or ()), *(container.Args or ()), *(container.Env or ()))
    files = [*(config.Data for config in stack.Configs), *(secret.Data for secret in stack.Secrets)]
    for data in files:
        if data and (b"providers" in data or b"_sd_configs" in data):
            yield data.decode(errors="replace")


def _get_container(spec: ServiceSpec) -> ContainerSpec:
    return spec.TaskTemplate.ContainerSpec or ContainerSpec()


def _mounts_socket(spec: ServiceSpec) -> bool:
    mounts = _get_container(spec).Mounts
    return any(_SOCKET.fullmatch(clean_target(mount.Source or "")) for mount in mounts)


def _is_global(spec: ServiceSpec) -> bool:
    return spec.Mode.Global is not None or spec.Mode.GlobalJob is not None


def _needs_manager(spec: ServiceSpec) -> bool:
    constraints = (spec.TaskTemplate.Placement or Placement()).Constraints
    return any(text.replace(" ", "").lower() in _MANAGER_CONSTRAINTS for text in constraints)


def _is_spread(spec: ServiceSpec) -> bool:
    """Return whether the file asks for a service's replicas on several nodes."""
    placement = spec.TaskTemplate.Placement or Placement()
    replicas = spec.Mode.Replicated.Replicas if spec.Mode.Replicated else None
    is_declared = placement.MaxReplicas or placement.Preferences or STATEFUL.read(spec.Labels)
    return bool(is_declared) and (replicas or 1) > 1
