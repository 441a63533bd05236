"""Types for a container's network sandbox: its network namespace, endpoints and published ports.

A sandbox is created before the runtime starts the container, and removed after the container exits.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from engine.networks.ports.network import UserNamespace
from skep.api.types.networks import EndpointSettings, PortBinding

# The pseudo container id of the routing mesh's sandbox, which forwards to tasks on other nodes.
INGRESS_SANDBOX = "ingress-sbox"
# The pseudo container id of the sandbox in which the node's HTTP gateway runs.
GATEWAY_SANDBOX = "gateway-sbox"
SYSTEM_SANDBOXES = frozenset({INGRESS_SANDBOX, GATEWAY_SANDBOX})
# The path of the daemon's network namespace, valid in any thread that has not called setns(2).
HOST_NETNS = "/proc/thread-self/ns/net"


@dataclass(frozen=True, slots=True, kw_only=True)
class SandboxRequest:
    """A container's network configuration. Not used for the modes `host` and `container:ID`.

    `endpoints` is keyed by network name or id (empty in mode `none`). `exposed` and the keys of
    `port_bindings` have the form "80/tcp". `nameservers` resolve external names. `user_namespace`
    owns the network namespace; None means the host's. With `needs_gwbridge`, the sandbox joins
    `docker_gwbridge` regardless of its other networks. `is_in_scope` marks a container that the
    access policy restricts to a scope. `stack` is set only for a stack's task.
    """

    container_id: str
    container_name: str
    hostname: str
    endpoints: Mapping[str, EndpointSettings]
    port_bindings: Mapping[str, list[PortBinding] | None] = field(default_factory=dict)
    exposed: frozenset[str] = frozenset()
    publish_all: bool = False
    nameservers: tuple[str, ...] = ()
    user_namespace: UserNamespace | None = None
    needs_gwbridge: bool = False
    is_in_scope: bool = False
    stack: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sandbox:
    """An open sandbox: its namespace's path, and its endpoints and ports as inspect shows them.

    `userns_path` is the mount path of the container's user namespace, if it has one.
    """

    netns_path: str
    endpoints: dict[str, EndpointSettings]
    ports: dict[str, list[PortBinding] | None]
    userns_path: str = ""
