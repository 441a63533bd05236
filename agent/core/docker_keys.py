"""Keys of Docker's daemon.json that Skep does not implement.

A key that is safe to ignore is accepted with a warning. A key whose effect the operator may rely on
is rejected, and the error gives the reason.

Source:  dockerd's flags, API 1.56. docs/configuration.md shows the same table.
"""

from __future__ import annotations

import difflib
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

import msgspec

from api.errors import InvalidArgument


@dataclass(frozen=True, slots=True)
class UnsupportedKey:
    """How to treat a key that Skep does not implement.

    `harmless` lists the accepted values (None accepts all), and `explanation` is the warning for
    them. Any other value is rejected with the message `refusal`, unless the kernel lacks the
    feature `kernel_feature`, in which case dockerd ignores the key too. `flag` is the name of
    dockerd's flag, or "" if there is no flag.
    """

    explanation: str = ""
    harmless: tuple[object, ...] | None = None
    refusal: str = ""
    kernel_feature: str = ""
    flag: str = ""
    is_list: bool = False
    is_switch: bool = False


SELINUX = "SELinux"
_NO_CONTAINERD = "there is no containerd"
_OFF = (False,)
_ZERO = (0, "0")

UNSUPPORTED_KEYS: Mapping[str, UnsupportedKey] = {
    "allow-direct-routing": UnsupportedKey(
        harmless=_OFF,
        refusal="ports are reached at published addresses only; give a network the option "
        "com.docker.network.bridge.gateway_mode_ipv4=routed instead",
        flag="allow-direct-routing",
        is_switch=True,
    ),
    "allow-nondistributable-artifacts": UnsupportedKey("all layers are pushed", is_list=True),
    "authorization-plugins": UnsupportedKey(
        harmless=(),
        refusal="there are no plugins, and requests would pass unchecked",
        flag="authorization-plugin",
        is_list=True,
    ),
    "bridge-accept-fwmark": UnsupportedKey(
        harmless=("",),
        refusal="packets with this mark would be dropped",
        flag="bridge-accept-fwmark",
    ),
    "containerd": UnsupportedKey(_NO_CONTAINERD, flag="containerd"),
    "containerd-namespace": UnsupportedKey(_NO_CONTAINERD, flag="containerd-namespace"),
    "containerd-plugin-namespace": UnsupportedKey(_NO_CONTAINERD),
    "containerd-plugins-namespace": UnsupportedKey(
        _NO_CONTAINERD, flag="containerd-plugins-namespace"
    ),
    "cpu-rt-period": UnsupportedKey(
        harmless=_ZERO, refusal="containers get no real-time scheduling", flag="cpu-rt-period"
    ),
    "cpu-rt-runtime": UnsupportedKey(
        harmless=_ZERO, refusal="containers get no real-time scheduling", flag="cpu-rt-runtime"
    ),
    "cri-containerd": UnsupportedKey(
        harmless=_OFF,
        refusal="a kubelet would find no container runtime",
        flag="cri-containerd",
        is_switch=True,
    ),
    "deprecated-key-path": UnsupportedKey("dockerd ignores it, too"),
    "exec-opts": UnsupportedKey(
        "cgroups are created directly, even under systemd",
        harmless=("native.cgroupdriver=cgroupfs", "native.cgroupdriver=systemd"),
        refusal="only native.cgroupdriver is known",
        flag="exec-opt",
        is_list=True,
    ),
    "experimental": UnsupportedKey("no feature depends on it", flag="experimental", is_switch=True),
    "firewall-backend": UnsupportedKey(
        "the firewall is nftables, which keeps the rules of iptables in force",
        harmless=("", "nftables", "iptables"),
        refusal="it is nftables",
        flag="firewall-backend",
    ),
    "min-api-version": UnsupportedKey("versions from 1.24 are served"),
    "network-control-plane-mtu": UnsupportedKey(
        "the control plane uses TCP, which discovers the MTU", flag="network-control-plane-mtu"
    ),
    "network-diagnostic-port": UnsupportedKey(
        "`skep network doctor` shows the state of overlay networks", flag="network-diagnostic-port"
    ),
    "nri-opts": UnsupportedKey(
        harmless=({"enable": False}, "enable=false"),
        refusal="there are no NRI plugins, and their adjustments would be missing",
        flag="nri-opts",
    ),
    "raw-logs": UnsupportedKey(
        '`"log-format"` sets the log format', flag="raw-logs", is_switch=True
    ),
    "restart": UnsupportedKey("containers have restart policies", flag="restart", is_switch=True),
    "rootless": UnsupportedKey(
        harmless=_OFF, refusal="the daemon runs as root", flag="rootless", is_switch=True
    ),
    "selinux-enabled": UnsupportedKey(
        harmless=_OFF,
        refusal="containers get no SELinux labels",
        kernel_feature=SELINUX,
        flag="selinux-enabled",
        is_switch=True,
    ),
    "storage-driver": UnsupportedKey(
        "layers are on overlayfs",
        harmless=("", "overlay2", "overlayfs"),
        refusal="layers are on overlayfs; move images from other drivers with docker save and load",
        flag="storage-driver",
    ),
    "storage-opts": UnsupportedKey(
        "the kernel is not checked",
        harmless=("overlay2.override_kernel_check=true", "overlay2.override_kernel_check=false"),
        refusal="it would have no effect: containers get no quota on disk",
        flag="storage-opt",
        is_list=True,
    ),
    "userland-proxy-path": UnsupportedKey(
        "Skep has a built-in proxy for all ports", flag="userland-proxy-path"
    ),
}

# Keys that dockerd itself has removed, with their replacements.
_REMOVED_KEYS = {
    "graph": "it is data-root now",
    "cluster-store": "use docker swarm init",
    "cluster-advertise": "use docker swarm init",
    "api-cors-header": "put a reverse proxy in front of the API",
    "disable-legacy-registry": "there are no such registries any more",
}


def filter_unsupported(
    options: Mapping[str, Any],
    supported_keys: Collection[str],
    absent_features: Collection[str] = (),
) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the supported options, and a warning for each ignored key.

    `absent_features` are features, such as SELINUX, that the kernel does not have.
    Errors:  InvalidArgument: a refused value, or an unknown key.
    """
    supported: dict[str, Any] = {}
    warnings = []
    unknown = []
    for key, value in options.items():
        if key in supported_keys:
            supported[key] = value
        elif key in UNSUPPORTED_KEYS:
            warnings += _check_value(key, UNSUPPORTED_KEYS[key], value, absent_features)
        else:
            unknown.append(key)
    if unknown:
        raise InvalidArgument(_describe_unknown(sorted(unknown), supported_keys))
    return supported, tuple(warnings)


def _check_value(
    key: str, unsupported: UnsupportedKey, value: Any, absent_features: Collection[str]
) -> list[str]:
    values = value if isinstance(value, list) else [value]
    if unsupported.harmless is not None:
        for item in values:
            if not any(
                item == harmless and type(item) is type(harmless)
                for harmless in unsupported.harmless
            ):
                if unsupported.kernel_feature in absent_features:
                    return [
                        f"{key} changes nothing: the kernel has no {unsupported.kernel_feature}"
                    ]
                raise InvalidArgument(
                    f"{key}: {format_value(item)} is not supported: {unsupported.refusal}"
                )
    return (
        [f"{key} changes nothing: {unsupported.explanation}"]
        if unsupported.explanation and values
        else []
    )


def format_value(value: object) -> str:
    """Return a string as it is, and any other value as JSON."""
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()


def _describe_unknown(keys: list[str], supported_keys: Collection[str]) -> str:
    """Return the error message for unknown keys, with suggestions."""
    message = "the following directives don't match any configuration option: " + ", ".join(keys)
    hints = []
    for key in keys:
        similar = difflib.get_close_matches(
            key, [*supported_keys, *UNSUPPORTED_KEYS], n=1, cutoff=0.75
        )
        if key in _REMOVED_KEYS:
            hints.append(f"{key}: {_REMOVED_KEYS[key]}")
        elif similar:
            hints.append(f"{key}: did you mean {similar[0]}?")
    return f"{message} ({'; '.join(hints)})" if hints else message
