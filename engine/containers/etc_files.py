"""Write a container's /etc/hosts, /etc/hostname and /etc/resolv.conf."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from engine.containers.core.create_checks import joined_container
from engine.containers.core.etc_files import (
    add_host_entries,
    build_hosts_file,
    build_resolv_conf,
    remove_host_entries,
    uses_only_systemd_stub,
)
from engine.containers.env import ContainersEnv
from engine.containers.links import linked_hosts
from engine.containers.record import ContainerRecord
from engine.networks.core.dns import ADDRESS
from engine.networks.dns_names import DEFAULT_BRIDGE
from engine.networks.sandbox import Sandbox
from skep.api.types.networks import EndpointSettings

HOSTS = "hosts"
HOSTNAME = "hostname"
RESOLV_CONF = "resolv.conf"
_SYSTEMD_RESOLV_CONF = Path("/run/systemd/resolve/resolv.conf")


async def write_etc_files(
    env: ContainersEnv, record: ContainerRecord, sandbox: Sandbox | None
) -> None:
    """Write the three files, unless the container shares them through `container:X` networking."""
    if joined_container(record.host_config.NetworkMode) is not None:
        return
    await env.files.write(
        record.id,
        {
            HOSTS: _render_hosts(env, record, sandbox),
            HOSTNAME: f"{record.config.Hostname}\n",
            RESOLV_CONF: render_resolv_conf(env, record, sandbox.endpoints if sandbox else {}),
        },
    )


async def update_etc_files(
    env: ContainersEnv, before: ContainerRecord, after: ContainerRecord
) -> None:
    """Update a running container's hosts and resolv.conf after its endpoints change.

    A resolv.conf that was edited inside the container is kept.
    """
    old_addresses = _get_hostname_addresses(env, before.endpoints)
    new_addresses = _get_hostname_addresses(env, after.endpoints)
    config = after.config

    def edit_hosts(text: str) -> str:
        remaining = remove_host_entries(text, set(old_addresses) - set(new_addresses))
        added = [address for address in new_addresses if address not in old_addresses]
        return add_host_entries(remaining, config.Hostname, config.Domainname, added)

    def edit_resolv_conf(text: str) -> str:
        generated = render_resolv_conf(env, before, before.endpoints)
        return render_resolv_conf(env, after, after.endpoints) if text == generated else text

    await env.files.edit(after.id, HOSTS, edit_hosts)
    await env.files.edit(after.id, RESOLV_CONF, edit_resolv_conf)


def _get_hostname_addresses(
    env: ContainersEnv, endpoints: Mapping[str, EndpointSettings]
) -> list[str]:
    """Return the addresses that the container's hostname resolves to.

    The IPv4 address on the ingress network is only a fallback, as it just serves published ports.
    """
    addresses: list[str] = []
    ingress_addresses: list[str] = []
    for endpoint in endpoints.values():
        network = env.networks.store.find(endpoint.NetworkID)
        if network is not None and network.is_ingress:
            ingress_addresses.append(endpoint.IPAddress)
        else:
            addresses += endpoint.IPAddress, endpoint.GlobalIPv6Address
    return [*filter(None, addresses)] or [*filter(None, ingress_addresses)]


def find_network_owner(env: ContainersEnv, record: ContainerRecord) -> ContainerRecord:
    """Return the container that owns the network namespace.

    This follows `container:X` network modes transitively.

    Errors:  NoSuchContainer.
    """
    seen = set()
    while (ref := joined_container(record.host_config.NetworkMode)) and record.id not in seen:
        seen.add(record.id)
        record = env.store.unfiltered.resolve(ref)
    return record


def get_etc_paths(env: ContainersEnv, record: ContainerRecord) -> dict[str, str]:
    """Map each file's path in the container to its path on the host."""
    directory = env.files.directory(find_network_owner(env, record).id)
    return {f"/etc/{name}": str(directory / name) for name in (RESOLV_CONF, HOSTNAME, HOSTS)}


def _render_hosts(env: ContainersEnv, record: ContainerRecord, sandbox: Sandbox | None) -> str:
    extra = record.host_config.ExtraHosts or []
    if sandbox is None:
        # With host networking, use the host's /etc/hosts followed by the `--add-host` entries.
        generated = build_hosts_file("", "", [], extra, "127.0.0.1")
        added = generated.splitlines()[len(build_hosts_file("", "", []).splitlines()) :]
        return "\n".join([env.files.read_etc_hosts().rstrip("\n"), *added]) + "\n"
    addresses = _get_hostname_addresses(env, sandbox.endpoints)
    gateways = (endpoint.Gateway for endpoint in sandbox.endpoints.values())
    gateway = host_gateway(env, next(filter(None, gateways), ""))
    config = record.config
    extra_hosts = [*linked_hosts(env, record), *extra]
    return build_hosts_file(config.Hostname, config.Domainname, addresses, extra_hosts, gateway)


def host_gateway(env: ContainersEnv, container_gateway: str = "") -> str:
    """Return the IP address for `--add-host name:host-gateway`, or "" if there is none.

    The configured address takes precedence, then `container_gateway`, then the default bridge's.
    """
    if configured := env.settings.current.host_gateway_ips:
        return configured[0]
    if container_gateway:
        return container_gateway
    bridge = env.networks.store.find(DEFAULT_BRIDGE)
    return (
        next((subnet.gateway for subnet in bridge.subnets if subnet.gateway), "") if bridge else ""
    )


def render_resolv_conf(
    env: ContainersEnv, record: ContainerRecord, endpoints: Mapping[str, EndpointSettings]
) -> str:
    """Return the content of /etc/resolv.conf, which points to the embedded DNS server if in use."""
    settings, host_config = env.settings.current, record.host_config
    has_resolver = any(endpoint.DNSNames for endpoint in endpoints.values())
    host_text = env.files.host_resolv_conf()
    if not has_resolver and host_config.NetworkMode != "host" and uses_only_systemd_stub(host_text):
        host_text = env.files.read_text(_SYSTEMD_RESOLV_CONF) or host_text
    return build_resolv_conf(
        host_text,
        host_config.Dns or settings.dns,
        host_config.DnsSearch or settings.dns_search,
        host_config.DnsOptions or settings.dns_opts,
        in_host_mode=host_config.NetworkMode == "host",
        resolver=ADDRESS if has_resolver else "",
    )
