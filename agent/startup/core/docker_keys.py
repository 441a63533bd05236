"""Keys of Docker's daemon.json that Skep does not implement.

A key that is safe to ignore is accepted with a warning. A key whose effect the operator may rely on
is rejected, and the error gives the reason.

Source:  dockerd's flags, API 1.56. `make reference` writes the table into the manual.
"""

from __future__ import annotations

import difflib
from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from skep.api.errors import InvalidArgument


class UnsupportedKey(msgspec.Struct, frozen=True):
    """How to treat a key that Skep does not implement.

    `accepted_values` lists the values that are safe to ignore (None accepts all), and `explanation`
    is the warning for them. Any other value is rejected with `rejection_reason`.
    `flag` is the name of dockerd's flag, or "" if there is no flag.
    """

    explanation: str = ""
    accepted_values: tuple[object, ...] | None = None
    rejection_reason: str = ""
    flag: str = ""
    is_list: bool = False
    is_boolean: bool = False


_NO_CONTAINERD = "there is no containerd"
_ONLY_FALSE = (False,)
_ONLY_ZERO = (0, "0")

UNSUPPORTED_KEYS: Mapping[str, UnsupportedKey] = {
    "allow-direct-routing": UnsupportedKey(
        accepted_values=_ONLY_FALSE,
        rejection_reason="ports are reached at published addresses only; give a network the option "
        "com.docker.network.bridge.gateway_mode_ipv4=routed instead",
        flag="allow-direct-routing",
        is_boolean=True,
    ),
    "allow-nondistributable-artifacts": UnsupportedKey("all layers are pushed", is_list=True),
    "bridge-accept-fwmark": UnsupportedKey(
        accepted_values=("",),
        rejection_reason="packets with this mark would be dropped",
        flag="bridge-accept-fwmark",
    ),
    "containerd": UnsupportedKey(_NO_CONTAINERD, flag="containerd"),
    "containerd-namespace": UnsupportedKey(_NO_CONTAINERD, flag="containerd-namespace"),
    "containerd-plugin-namespace": UnsupportedKey(_NO_CONTAINERD),
    "containerd-plugins-namespace": UnsupportedKey(
        _NO_CONTAINERD, flag="containerd-plugins-namespace"
    ),
    "cpu-rt-period": UnsupportedKey(
        accepted_values=_ONLY_ZERO,
        rejection_reason="containers get no real-time scheduling",
        flag="cpu-rt-period",
    ),
    "cpu-rt-runtime": UnsupportedKey(
        accepted_values=_ONLY_ZERO,
        rejection_reason="containers get no real-time scheduling",
        flag="cpu-rt-runtime",
    ),
    "cri-containerd": UnsupportedKey(
        accepted_values=_ONLY_FALSE,
        rejection_reason="a kubelet would find no container runtime",
        flag="cri-containerd",
        is_boolean=True,
    ),
    "deprecated-key-path": UnsupportedKey("dockerd ignores it, too"),
    "experimental": UnsupportedKey(
        "no feature depends on it", flag="experimental", is_boolean=True
    ),
    "firewall-backend": UnsupportedKey(
        "the firewall is nftables, which keeps the rules of iptables in force",
        accepted_values=("", "nftables", "iptables"),
        rejection_reason="it is nftables",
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
        accepted_values=({"enable": False}, "enable=false"),
        rejection_reason="there are no NRI plugins, and their adjustments would be missing",
        flag="nri-opts",
    ),
    "raw-logs": UnsupportedKey(
        '`"log-format"` sets the log format', flag="raw-logs", is_boolean=True
    ),
    "restart": UnsupportedKey("containers have restart policies", flag="restart", is_boolean=True),
    "rootless": UnsupportedKey(
        accepted_values=_ONLY_FALSE,
        rejection_reason="only the flag selects this mode: run `skep daemon --rootless`",
        flag="rootless",
        is_boolean=True,
    ),
    "storage-driver": UnsupportedKey(
        "layers are on overlayfs",
        accepted_values=("", "overlay2", "overlayfs"),
        rejection_reason="layers are on overlayfs; "
        "move images from other drivers with docker save and load",
        flag="storage-driver",
    ),
    "storage-opts": UnsupportedKey(
        "the kernel is not checked",
        accepted_values=(
            "overlay2.override_kernel_check=true",
            "overlay2.override_kernel_check=false",
        ),
        rejection_reason="it would have no effect: containers get no quota on disk",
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
    options: Mapping[str, Any], supported_keys: Collection[str]
) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the supported options, and a warning for each ignored key.

    Errors:  InvalidArgument: a refused value, or an unknown key.
    """
    supported: dict[str, Any] = {}
    warnings = []
    unknown = []
    for key, value in options.items():
        if key in supported_keys:
            supported[key] = value
        elif key in UNSUPPORTED_KEYS:
            warnings += _check_value(key, UNSUPPORTED_KEYS[key], value)
        else:
            unknown.append(key)
    if unknown:
        raise InvalidArgument(_describe_unknown(sorted(unknown), supported_keys))
    return supported, tuple(warnings)


def _check_value(key: str, unsupported: UnsupportedKey, value: Any) -> list[str]:
    """Return the warnings for an unsupported key. Errors: InvalidArgument for a rejected value."""
    values = value if isinstance(value, list) else [value]
    if unsupported.accepted_values is not None:
        for item in values:
            if not any(
                item == accepted and type(item) is type(accepted)
                for accepted in unsupported.accepted_values
            ):
                raise InvalidArgument(
                    f"{key}: {format_value(item)} is not supported: {unsupported.rejection_reason}"
                )
    explanation = unsupported.explanation
    return [f"{key} changes nothing: {explanation}"] if explanation and values else []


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
