"""A daemon.json from dockerd starts Skep, or is refused with the reason."""

from __future__ import annotations

import argparse
import json
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

from agent.cli.daemon_flags import add_flags, flags_to_config
from agent.cli.daemon_help import HELP
from agent.startup.config import build_config, read_config
from agent.startup.core.docker_keys import (
    UNSUPPORTED_KEYS,
    filter_unsupported,
)
from agent.startup.engine_settings import InvalidConfiguration
from agent.startup.options import KEYS

# Modelled on the files in provisioning scripts, hardening guides and bug reports.
ACCEPTED = {
    "kubernetes": {
        "exec-opts": ["native.cgroupdriver=systemd"],
        "log-driver": "json-file",
        "log-opts": {"max-size": "100m"},
        "storage-driver": "overlay2",
        "storage-opts": ["overlay2.override_kernel_check=true"],
    },
    "home server": {"ipv6": True, "fixed-cidr-v6": "fd00:beef::/80", "ip6tables": True},
    "proxy": {"proxies": {"http-proxy": "http://ann:pw@proxy.lan:3128", "no-proxy": ".lan"}},
    "desktop": {"experimental": False, "features": {"buildkit": True}},
    "gateway": {"host-gateway-ips": ["192.0.2.1"], "default-network-opts": {"bridge": {"a": "b"}}},
    "gpu": {
        "default-runtime": "nvidia",
        "runtimes": {"nvidia": {"path": "nvidia-container-runtime", "runtimeArgs": []}},
    },
    "hardened": {
        "icc": False,
        "userns-remap": "default",
        "userland-proxy": False,
        "no-new-privileges": True,
        "log-driver": "syslog",
    },
    "moved": {
        "data-root": "/srv/containers",
        "default-address-pools": [
            {"base": "10.20.0.0/16", "size": 24},
            {"base": "fd00:20::/48", "size": 64},
        ],
        "dns": ["192.0.2.53"],
        "log-opts": {"max-size": "10m", "max-file": "3"},
    },
    "journal": {"log-driver": "journald", "log-opts": {"tag": "{{.Name}}"}},
    "mirrors": {
        "registry-mirrors": ["https://mirror.example"],
        "insecure-registries": ["registry.example:5000", "10.0.0.0/8"],
        "max-concurrent-downloads": 10,
        "max-concurrent-uploads": 2,
    },
    "remote": {
        "hosts": ["fd://", "tcp://0.0.0.0:2376"],
        "tls": True,
        "tlscacert": "/etc/docker/ca.pem",
        "tlscert": "/etc/docker/cert.pem",
        "tlskey": "/etc/docker/key.pem",
    },
    "build cache": {"builder": {"gc": {"enabled": True, "defaultKeepStorage": "20GB"}}},
    "cloud image": {
        "bridge": "none",
        "live-restore": True,
        "default-ulimits": {"memlock": {"Name": "memlock", "Soft": -1, "Hard": -1}},
    },
    "all empty": {
        "data-root": "",
        "exec-root": "",
        "mtu": 0,
        "dns": [],
        "log-level": "",
        "storage-driver": "",
        "exec-opts": [],
        "features": {},
        "authorization-plugins": [],
    },
    "ufw": {"iptables": False, "userland-proxy": True},
    "measured": {"metrics-addr": "127.0.0.1:9323", "experimental": True},
}
REFUSED = {
    "quota": ({"storage-opts": ["overlay2.size=10G"]}, "no quota on disk"),
    "driver": ({"storage-driver": "btrfs"}, "btrfs is not supported: layers are on overlayfs"),
    "exec option": ({"exec-opts": ["isolation=process"]}, "native.cgroupdriver=systemd"),
    "graph": ({"graph": "/data"}, "graph: it is data-root now"),
    "typing error": ({"log-drivers": "local"}, "did you mean log-driver?"),
}


@pytest.mark.parametrize("name", ACCEPTED)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_of_dockerd_starts_the_daemon(name: str, encoding: str, tmp_path: Path) -> None:
    file = tmp_path / "daemon.json"
    file.write_text(json.dumps(ACCEPTED[name], indent=2), encoding, newline="\r\n")

    expected = build_config(ACCEPTED[name], file)
    origin = msgspec.structs.replace(expected.origin, has_settings=True)

    assert replace(expected, origin=origin) == read_config(file, {})


@pytest.mark.parametrize("name", REFUSED)
def test_unsupported_value_is_refused_with_reason(name: str) -> None:
    options, reason = REFUSED[name]

    with pytest.raises(InvalidConfiguration) as caught:
        build_config(options)

    assert reason in caught.value.message


def test_ignored_key_produces_warning() -> None:
    config = build_config({"userland-proxy-path": "/bin/x", "storage-driver": "overlay2"})

    assert list(config.warnings) == [
        "userland-proxy-path changes nothing: Skep has a built-in proxy for all ports",
        "storage-driver changes nothing: layers are on overlayfs",
    ]


def test_turning_buildkit_off_produces_warning() -> None:
    [warning] = build_config({"features": {"buildkit": False}}).warnings

    assert "buildkit changes nothing" in warning
    assert "DOCKER_BUILDKIT=0" in warning


def test_selinux_and_the_cgroup_driver_become_settings() -> None:
    settings = build_config({"selinux-enabled": True, **ACCEPTED["kubernetes"]}).settings

    assert (settings.selinux_enabled, settings.cgroup_driver) == (True, "systemd")


def test_proxies_become_variables_and_are_not_logged() -> None:
    config = build_config(ACCEPTED["proxy"])

    assert config.proxies == {"HTTP_PROXY": "http://ann:pw@proxy.lan:3128", "NO_PROXY": ".lan"}
    assert config.warnings == ()


def test_devices_by_cdi_can_be_switched_off() -> None:
    assert build_config({"features": {"cdi": False}}).settings.cdi_spec_dirs == ()


def test_no_key_is_both_supported_and_unsupported() -> None:
    assert KEYS & UNSUPPORTED_KEYS.keys() == set()
    assert filter_unsupported({"debug": True}, KEYS) == ({"debug": True}, ())


def test_every_key_has_a_line_of_help() -> None:
    missing = KEYS - HELP.keys()

    assert missing == set()


def test_dockerd_flags_are_accepted() -> None:
    parser = argparse.ArgumentParser()
    add_flags(parser)
    line = "--storage-opt overlay2.override_kernel_check=1 -s overlay2 --userland-proxy=false"

    options = flags_to_config(
        parser.parse_args(
            [*line.split(), "--https-proxy", "http://p", "--feature", "cdi=false", "-r"]
        )
    )

    assert options == {
        "storage-opts": ["overlay2.override_kernel_check=1"],
        "storage-driver": "overlay2",
        "userland-proxy": False,
        "proxies": {"https-proxy": "http://p"},
        "features": {"cdi": False},
        "restart": True,
    }
