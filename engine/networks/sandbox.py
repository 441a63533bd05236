"""A container's network sandbox, which exists from before the runtime's start until its exit."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from api.types.networks import EndpointSettings, PortBinding
from engine.ports.network import UserNamespace

# The container id of the sandbox through which a node reaches other nodes' tasks.
INGRESS_SANDBOX = "ingress-sbox"
# The container id of the sandbox in which the node's HTTP proxy runs.
GATEWAY_SANDBOX = "gateway-sbox"
OWN_SANDBOXES = frozenset({INGRESS_SANDBOX, GATEWAY_SANDBOX})
# The daemon's own namespace, as seen by a thread that has entered no other.
HOST = "/proc/thread-self/ns/net"


@dataclass(frozen=True, slots=True, kw_only=True)
class SandboxRequest:
    """A container's request for networks, except in the modes host and container:X.

    `endpoints` are by network name or id (none in mode `none`). `exposed` and the keys of
    `port_bindings` have the form "80/tcp". `nameservers` resolve external names. `owner` is the
    user namespace of the network namespace, None for the host's. With `needs_gwbridge`, the sandbox
    joins `docker_gwbridge` regardless of its other networks.
    """

    container_id: str
    container_name: str
    hostname: str
    endpoints: Mapping[str, EndpointSettings]
    port_bindings: Mapping[str, list[PortBinding] | None] = field(default_factory=dict)
    exposed: frozenset[str] = frozenset()
    publish_all: bool = False
    nameservers: tuple[str, ...] = ()
    owner: UserNamespace | None = None
    needs_gwbridge: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Sandbox:
    """An open sandbox: its namespace's path, and its endpoints and ports as inspect shows them.

    `userns_path` is the path of its own user namespace.
    """

    netns_path: str
    endpoints: dict[str, EndpointSettings]
    ports: dict[str, list[PortBinding] | None]
    userns_path: str = ""
