"""Turn the old daemon's objects into the requests that create them on the new one."""

from __future__ import annotations

from typing import Any

from agent.core.migration.inventory import NAMESPACE_KEYS, Inventory, Json, endpoints_of, is_running

_LOG_DRIVERS = frozenset(
    {"", "fluentd", "gelf", "journald", "json-file", "local", "none", "syslog"}
)


def keeps_subnets(network: Json) -> bool:
    """Return whether a network keeps its subnets.

    A bridge network cannot, because the host still routes those subnets to Docker's bridge.
    """
    return bool(network["Driver"] != "bridge")


def list_differences(container: Json, old: Inventory) -> list[str]:
    """Return a line for each setting that the new container will not have."""
    host_config = container["HostConfig"]
    lines = []
    if (driver := _log_driver(host_config)) not in _LOG_DRIVERS:
        lines.append(f"logs go to json-file, {driver} is not there")
    if host_config.get("StorageOpt"):
        lines.append("its disk has no quota any more")
    fixed = [
        network
        for network, endpoint in endpoints_of(container).items()
        if any((endpoint.get("IPAMConfig") or {}).values()) and not _keeps_addresses(network, old)
    ]
    if fixed:
        lines.append(f"its fixed address on {', '.join(fixed)} is not kept")
    changing = {
        endpoint.get("IPAddress") or (endpoint.get("IPAMConfig") or {}).get("IPv4Address")
        for other in old.containers
        for network, endpoint in endpoints_of(other).items()
        if not _keeps_addresses(network, old)
    }
    for entry in host_config.get("ExtraHosts") or ():
        if entry.replace("=", ":").partition(":")[2] in changing:
            lines.append(f"its extra host {entry} names a container whose address changes")
    if not is_running(container) and (code := container["State"].get("ExitCode")):
        lines.append(f"it will show as created, without its exit code {code}")
    return lines


def network_request(network: Json) -> dict[str, Any]:
    """Return the request that creates the network."""
    options = dict(network.get("Options") or {})
    options.pop("com.docker.network.bridge.name", None)
    keys = ["Name", "Driver", "Internal", "Attachable", "EnableIPv6", "ConfigOnly", "Labels"]
    if keeps_subnets(network):
        keys.append("IPAM")
    return {**{key: network[key] for key in keys if network.get(key)}, "Options": options}


def volume_request(volume: Json) -> dict[str, Any]:
    """Return the request that creates the volume."""
    return {
        "Name": volume["Name"],
        "DriverOpts": volume.get("Options") or {},
        "Labels": volume.get("Labels") or {},
    }


def container_request(container: Json, old: Inventory) -> dict[str, Any]:
    """Return the request that creates the container; names replace the ids of other objects."""
    host_config = _host_config(container, old)
    config = dict(container["Config"])
    shares_network = host_config["NetworkMode"].startswith("container:")
    # Other containers keep their hostname, even a generated one: applications may key data on it.
    if shares_network:
        config["Hostname"] = ""
        config["ExposedPorts"] = None
    endpoints = {
        name: _endpoint_settings(
            endpoint, container["Id"], keeps_addresses=_keeps_addresses(name, old)
        )
        for name, endpoint in endpoints_of(container).items()
        if name not in {"host", "none"}
    }
    return {**config, "HostConfig": host_config, "NetworkingConfig": {"EndpointsConfig": endpoints}}


def _host_config(container: Json, old: Inventory) -> dict[str, Any]:
    host_config = dict(container["HostConfig"])
    if _log_driver(host_config) not in _LOG_DRIVERS:
        host_config["LogConfig"] = {"Type": "json-file", "Config": {}}
    for dropped in ("StorageOpt", "ConsoleSize", "Isolation"):
        host_config.pop(dropped, None)
    if host_config.get("Runtime") == "io.containerd.runc.v2":
        host_config["Runtime"] = "runc"
    host_config["NetworkMode"] = _network_mode(container, old)
    for key in NAMESPACE_KEYS:
        kind, _, ref = (host_config.get(key) or "").partition(":")
        if kind == "container":
            host_config[key] = f"container:{old.container_name(ref)}"
    # Inspect shows the link `db:alias` of the container web as `/db:/web/alias`.
    links = [link.partition(":") for link in host_config.get("Links") or []]
    host_config["Links"] = [
        f"{ref.lstrip('/')}:{alias.rpartition('/')[2]}" for ref, _, alias in links
    ]
    return {**host_config, **_explicit_mounts(container)}


def _network_mode(container: Json, old: Inventory) -> str:
    """Return the primary network; the container may have been disconnected from the original."""
    mode = old.network_name(container["HostConfig"].get("NetworkMode") or "default")
    joined = endpoints_of(container)
    return mode if ("bridge" if mode == "default" else mode) in joined else next(iter(joined), mode)


def _explicit_mounts(container: Json) -> dict[str, Any]:
    """Return mount settings with explicit sources, also for anonymous volumes and `VolumesFrom`."""
    host_config = container["HostConfig"]
    present = {
        mount["Destination"]: mount
        for mount in container.get("Mounts") or []
        if mount.get("Type") in {"volume", "bind"}
    }
    mounts = []
    for mount in host_config.get("Mounts") or []:
        name = present.pop(mount["Target"].rstrip("/"), {}).get("Name")
        mounts.append({**mount, "Source": name} if name else mount)
    binds = [bind for bind in host_config.get("Binds") or [] if ":" in bind]
    for bind in binds:
        present.pop(bind.split(":")[1].rstrip("/"), None)
    binds += [
        f"{mount.get('Name') or mount['Source']}:{target}{'' if mount.get('RW', True) else ':ro'}"
        for target, mount in present.items()
    ]
    return {"Mounts": mounts, "Binds": binds, "VolumesFrom": None}


def _endpoint_settings(
    endpoint: Json, container_id: str, *, keeps_addresses: bool
) -> dict[str, Any]:
    keys = ["Links", "DriverOpts", *(["IPAMConfig"] if keeps_addresses else [])]
    aliases = [alias for alias in endpoint.get("Aliases") or [] if alias != container_id[:12]]
    return {**{key: endpoint[key] for key in keys if endpoint.get(key)}, "Aliases": aliases}


def _keeps_addresses(network: str, old: Inventory) -> bool:
    return any(
        candidate["Name"] == network and keeps_subnets(candidate) for candidate in old.networks
    )


def _log_driver(host_config: Json) -> str:
    return str((host_config.get("LogConfig") or {}).get("Type", ""))
