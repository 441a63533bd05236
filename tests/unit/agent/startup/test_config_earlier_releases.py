"""Configurations that ran on a release still start, and are never less safe than they were."""

from __future__ import annotations

import json
import ssl
from pathlib import Path
from typing import Any

import pytest

from agent.startup import tls
from agent.startup.config import DaemonConfig, read_config
from agent.startup.origin import write_origin
from engine.settings import LiveSettings
from skep.api.http.listeners import check_access
from skep.api.http.server_tls import ServerTls
from skep.client.main import main
from skep.registry.hosts import RegistryHosts
from tests.support.certificates import make_certificates

# The entries by which a release's data root is recognized.
TRACES = {"new": [], "0.1.0": ["engine-id"], "0.2.0": ["engine-id", "build"]}


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_certificates(tmp_path_factory.mktemp("tls"))


@pytest.fixture(autouse=True)
def _without_default_certificates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tls, "DEFAULT_CERT_DIR", tmp_path)


@pytest.fixture
def tls_without_ca(certificates: Path) -> dict[str, Any]:
    return {
        "hosts": ["tcp://127.0.0.1:2376"],
        "tls": True,
        "tlscert": str(certificates / "server.pem"),
        "tlskey": str(certificates / "server-key.pem"),
    }


def _start(directory: Path, keys: dict[str, Any], release: str = "new") -> DaemonConfig:
    """Read and check a configuration, and leave the data root as a started daemon does."""
    root = directory / "data"
    root.mkdir(exist_ok=True)
    for name in TRACES[release]:
        (root / name).touch()
    (directory / "daemon.json").write_text(json.dumps({**keys, "data-root": str(root)}))
    config = read_config(directory / "daemon.json", {})
    check_access(config.addresses, config.access)
    write_origin(root, config.origin)
    for name in TRACES["0.2.0"]:
        (root / name).touch()
    return config


def _needs_certificate(config: DaemonConfig) -> bool:
    return ServerTls(config.access.tls).get_context().verify_mode == ssl.CERT_REQUIRED


@pytest.mark.parametrize(
    ("keys", "warning"),
    [
        ({"labels": ["zone=a", "zone=b"]}, "labels: zone has two values: a, b"),
        ({"seccomp-profile": "/nowhere/x.json"}, "seccomp-profile: cannot read /nowhere/x.json"),
        ({"seccomp-profile": "/dev/null"}, "seccomp-profile: /dev/null: Decoding"),
        ({"registry-mirrors": ["mirror.lan"]}, "'mirror.lan': it must begin with https://"),
        ({"insecure-registries": ["host:5000/team"]}, "'host:5000/team' is not a host"),
        ({"insecure-registries": ["10.0.0.5"]}, "'10.0.0.5' has no port"),
        ({"hosts": ["tcp://127.0.0.1:2375"], "tlsverify": False}, "so TCP has no TLS"),
    ],
)
def test_value_accepted_by_first_release_starts_with_warning(tmp_path, keys, warning):
    (actual,) = _start(tmp_path, keys, "0.1.0").warnings

    assert warning in actual


@pytest.mark.parametrize(
    ("release", "is_closed"), [("0.1.0", False), ("0.2.0", True), ("new", True)]
)
def test_tls_without_ca_is_open_only_after_first_release(
    tmp_path, tls_without_ca, release, is_closed
):
    starts = [_start(tmp_path, tls_without_ca, release), _start(tmp_path, tls_without_ca)]

    assert [_needs_certificate(config) for config in starts] == [is_closed] * 2
    assert '"tlsverify": false' in starts[1].warnings[0]


def test_lost_ca_file_does_not_open_port_again(tmp_path, tls_without_ca, certificates):
    _start(tmp_path, tls_without_ca, "0.1.0")
    verified = _start(tmp_path, {**tls_without_ca, "tlscacert": str(certificates / "ca.pem")})
    lost = _start(tmp_path, tls_without_ca)

    assert (_needs_certificate(verified), verified.warnings) == (True, ())
    assert _needs_certificate(lost)
    assert ServerTls(lost.access.tls).get_context().get_ca_certs() == []


@pytest.mark.parametrize(
    ("release", "match_any_port"), [("0.1.0", True), ("0.2.0", False), ("new", True)]
)
async def test_insecure_registry_without_a_port_keeps_its_meaning(
    tmp_path, release, match_any_port
):
    keys = {"insecure-registries": ["10.0.0.5"]}

    starts = [_start(tmp_path, keys, release), _start(tmp_path, keys)]

    async def lookup(host: str) -> list[str]:
        return ["10.0.0.5"]

    for config in starts:
        endpoints = await RegistryHosts(LiveSettings(config.settings), lookup).get_endpoints(
            "10.0.0.5:5000"
        )
        assert (
            "http://10.0.0.5:5000" in [endpoint.url for endpoint in endpoints]
        ) == match_any_port


@pytest.mark.parametrize(
    ("flags", "error"),
    [
        (["-H", "tcp://127.0.0.1:2376", "--tlsverify"], "cannot use the TLS files"),
        (["-H", "tcp://0.0.0.0:2375", "--tlsverify=false"], "without TLS"),
        (["--group", "no-such-group"], "no such group"),
    ],
)
def test_validate_fails_where_the_start_would(tmp_path, capsys, flags, error):
    code = main(["daemon", "--validate", "--config-file", str(tmp_path / "none.json"), *flags])

    assert code == 1
    assert error in capsys.readouterr().err
