"""Changes of a service's spec that a deployer without entitlements must not make."""

from __future__ import annotations

from skep.api.node_networks import PREDEFINED_NETWORK_IDS
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.unit.manager.access.admission.harness import (
    container,
    labels,
    local_volume,
    merge,
    mount,
    network,
    port,
    task,
)

_FROM_LABEL = '{{index .Service.Labels "x"}}'
_ON_ONE_NODE = '{{if eq .Node.ID "w1" "w2" "w3"}}/etc{{else}}/srv/shop{{end}}'

ENTITLED = {
    "bind": ("host-paths", mount("bind", "/etc", "/host")),
    "bind by default": ("host-paths", mount("", "/etc", "/host")),
    "bind in upper case": ("host-paths", mount("BIND", "/etc", "/host")),
    "socket": ("host-paths", mount("bind", "/var/run/docker.sock", "/sock", ReadOnly=True)),
    "writable listed path": ("host-paths", mount("bind", "/srv/shop", "/host")),
    "below listed path": ("host-paths", mount("bind", "/srv/shop/link", "/host", ReadOnly=True)),
    "above listed path": ("host-paths", mount("bind", "/srv/shop/..", "/host", ReadOnly=True)),
    "computed path": ("host-paths", mount("bind", _ON_ONE_NODE, "/host", ReadOnly=True)),
    "bind volume": ("host-paths", local_volume(type="none", o="bind", device="/")),
    "recursive bind volume": ("host-paths", local_volume(o="rbind,ro", device="/srv/shop")),
    "disk volume": ("host-paths", local_volume(type="ext4", device="/dev/sda1")),
    "computed volume option": (
        "host-paths",
        merge(
            local_volume(type="tmpfs", device="/", o=f"size={_FROM_LABEL}"),
            labels({"x": "1m,bind"}),
        ),
    ),
    "capability": ("privileged", container(CapabilityAdd=["CAP_SYS_ADMIN"])),
    "all capabilities": ("privileged", container(CapabilityAdd=["all"])),
    "privileged": ("privileged", labels({"skep.host.privileged": "true"})),
    "privileged, in a newer spelling": ("privileged", labels({"skep.host.privileged": "auto"})),
    "seccomp": ("security-options", container(Privileges={"Seccomp": {"Mode": "unconfined"}})),
    "apparmor": ("security-options", container(Privileges={"AppArmor": {"Mode": "disabled"}})),
    "selinux": ("security-options", container(Privileges={"SELinuxContext": {"Disable": True}})),
    "sysctl": ("security-options", container(Sysctls={"net.ipv4.ip_forward": "1"})),
    "mount in proc": ("security-options", mount("tmpfs", "", "/proc/sys")),
    "computed target": ("security-options", mount("tmpfs", "", '/{{"proc"}}/sys')),
    "host network": ("host-namespaces", network("host")),
    "host network by id": ("host-namespaces", network(PREDEFINED_NETWORK_IDS["host"])),
    **{
        f"host {kind} namespace": ("host-namespaces", labels({"skep.host.namespaces": kind}))
        for kind in ("pid", "ipc", "uts", "cgroup", "userns")
    },
    "device": ("devices", labels({"skep.host.devices": "/dev/fuse"})),
    "generic resource": (
        "devices",
        task(
            Resources={
                "Reservations": {
                    "GenericResources": [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 1}}]
                }
            }
        ),
    ),
    "oom score": ("no-limits", container(OomScoreAdj=-1000)),
    "ulimit": ("no-limits", container(Ulimits=[{"Name": "memlock", "Soft": -1, "Hard": -1}])),
    "swap": ("no-limits", task(Resources={"Limits": {"MemoryBytes": 1 << 30}, "SwapBytes": -1})),
    "ingress port": ("host-networking", port(2377)),
    "host port": ("host-networking", port(22, "host")),
    "health port": ("host-networking", labels({"skep.ingress.health-port": "2376"})),
    "log driver": ("daemon-requests", task(LogDriver={"Name": "syslog"})),
    "webhook": ("daemon-requests", labels({"skep.rollout.notify": "http://receiver"})),
}
"""By name, the entitlement that allows a change, and the change."""

RESERVED = {
    "internal label": labels({"internal.skep.ready-port": "1"}),
    "unknown label of Skep": labels({"skep.teleport": "true"}),
    "container label of the swarm": container(Labels={"com.docker.swarm.socket.role": "admin"}),
    "container label of a stack": container(Labels={NAMESPACE_LABEL: "blog"}),
    "container label of a project": container(Labels={"com.docker.compose.project": "blog"}),
    "volume label": mount("volume", "cache", VolumeOptions={"Labels": {NAMESPACE_LABEL: "blog"}}),
    "volume plugin": mount("volume", "cache", VolumeOptions={"DriverConfig": {"Name": "sshfs"}}),
    "token for Vault": labels({"skep.identity.audience": "vault"}),
    "administrator's socket": labels({"skep.socket.role": "admin", "skep.socket.scope": "*"}),
}
"""The changes that only an administrator may make."""
