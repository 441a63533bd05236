"""Reading and validating daemon.json and flags."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from agent.startup.config import apply_reload, build_config, read_config
from agent.startup.engine_settings import InvalidConfiguration
from engine.settings import AddressPool, RuntimeBinary, Settings
from skep.api.http.listeners import TcpAddress, UnixAddress
from skep.client.main import main


def _file(directory: Path, content: Any) -> Path:
    file = directory / "daemon.json"
    file.write_text(content if isinstance(content, str) else json.dumps(content))
    return file


def test_empty_file_gives_defaults(tmp_path: Path) -> None:
    config = read_config(_file(tmp_path, ""), {})

    assert config.settings == Settings()
    assert config.addresses == (UnixAddress(Path("/run/skep.sock")),)


def test_flags_win_over_the_file(tmp_path: Path) -> None:
    file = _file(tmp_path, {"mtu": 1400, "debug": True})

    settings = read_config(file, {"mtu": 9000}).settings

    assert (settings.mtu, settings.debug) == (9000, True)


@pytest.mark.parametrize(
    ("in_file", "flags", "hidden"),
    [
        ({"mtu": 1400, "debug": True}, {"mtu": 9000, "debug": True}, ["mtu"]),
        ({"labels": ["a=1"]}, {"labels": ["b=2"]}, ["labels"]),
        ({"labels": ["a=1"]}, {"labels": ["b=2", "a=1"]}, []),
        ({"proxies": {"no-proxy": "a"}}, {"proxies": {"http-proxy": "http://b"}}, ["proxies"]),
        ({"pidfile": ""}, {"pidfile": "/run/x.pid", "mtu": 9000}, []),
    ],
)
def test_key_that_a_flag_hides_has_a_warning(
    tmp_path: Path, in_file: dict[str, Any], flags: dict[str, Any], hidden: list[str]
) -> None:
    file = _file(tmp_path, in_file)

    assert list(read_config(file, flags).warnings) == [
        f"{key}: a flag of the command line overrides this key of {file}" for key in hidden
    ]


def test_error_names_the_key_that_a_flag_hides(tmp_path: Path) -> None:
    file = _file(tmp_path, {"hosts": ["tcp://0.0.0.0:2376"], "dashboard": True})

    with pytest.raises(InvalidConfiguration, match=r"needs a TLS port.*\nhosts: a flag"):
        read_config(file, {"hosts": ["unix:///run/node.sock"]})


def test_keys_of_the_swarm_are_understood() -> None:
    config = build_config(
        {"swarm-default-advertise-addr": "eth1", "node-generic-resources": ["gpu=UUID1", "ssd=2"]}
    )

    assert config.default_advertise == "eth1"
    assert [
        (resource.NamedResourceSpec or resource.DiscreteResourceSpec).Kind  # type: ignore[union-attr] # one is set
        for resource in config.settings.generic_resources
    ] == ["gpu", "ssd"]
    with pytest.raises(InvalidConfiguration, match="could not parse GenericResource"):
        build_config({"node-generic-resources": ["gpu"]})


def test_metrics_addr_needs_address_and_port() -> None:
    assert build_config({}).metrics_address is None
    assert build_config({"metrics-addr": ":9323"}).metrics_address == TcpAddress("", 9323)
    for wrong in ("127.0.0.1", "127.0.0.1:x", "127.0.0.1:99999"):
        with pytest.raises(InvalidConfiguration):
            build_config({"metrics-addr": wrong})


def test_dockers_keys_are_understood() -> None:
    config = build_config(
        {
            "hosts": ["unix:///run/a.sock", "127.0.0.1:2375", "tcp://[::1]"],
            "runtimes": {"kata": {"path": "/opt/kata", "runtimeArgs": ["--x"]}},
            "default-runtime": "kata",
            "default-address-pools": [{"base": "10.0.0.0/8", "size": 24}],
            "default-shm-size": "128M",
            "default-ulimits": {"nofile": {"Name": "nofile", "Soft": 1, "Hard": 2}},
            "log-opts": {"max-size": "10m"},
            "insecure-registries": ["10.0.0.0/8"],
            "live-restore": False,
            "shutdown-timeout": -1,
            "ip": "127.0.0.1",
        }
    )

    settings = config.settings
    assert config.addresses[1] == TcpAddress("127.0.0.1", 2375)
    assert config.addresses[2] == TcpAddress("::1", None)
    assert settings.runtimes["kata"] == RuntimeBinary("/opt/kata", ("--x",))
    assert set(settings.runtimes) == {"runc", "crun", "kata"}
    assert settings.address_pools == (AddressPool("10.0.0.0/8", 24),)
    assert settings.default_shm_size == 128 << 20
    assert settings.insecure_registries == ("10.0.0.0/8",)
    assert (
        settings.live_restore,
        settings.shutdown_timeout_s,
        settings.default_host_ip,
    ) == (False, -1, "127.0.0.1")


def test_an_insecure_registry_with_a_scheme_is_taken_with_a_warning() -> None:
    config = build_config({"insecure-registries": ["http://r.lan:5000"]})

    assert config.settings.insecure_registries == ("r.lan:5000",)
    (warning,) = config.warnings
    assert "'http://r.lan:5000' should not have a scheme" in warning


def test_unknown_keys_are_all_named(tmp_path: Path) -> None:
    file = _file(tmp_path, {"colour": 1, "mtu": 1500, "size": 2})

    with pytest.raises(InvalidConfiguration, match=r"colour, size$"):
        read_config(file, {})


@pytest.mark.parametrize(
    ("keys", "part"),
    [
        ({"mtu": "big"}, "mtu: expected `int`, got `str`"),
        ({"mtu": 10}, "mtu"),
        ({"labels": "a=b"}, "labels: expected `array`"),
        ({"labels": ["=b"]}, "labels"),
        ({"log-opts": {"max-size": "1m", "max-file": 3}}, 'log-opts: max-file: .* write "3"'),
        ({"default-runtime": "none"}, "default-runtime"),
        ({"runtimes": {"x": {"pat": "/x"}}}, "runtimes: object contains unknown field `pat`"),
        ({"bip": "10.0.0.1"}, "bip"),
        ({"bip": "x/8"}, "bip"),
        ({"dns": ["dns.example"]}, "dns"),
        ({"ip": "::g"}, "ip"),
        ({"default-address-pools": [{"base": "10.0.0.0/16", "size": 8}]}, "default-address-pools"),
        ({"default-address-pools": [{"base": "10.0.0.1/8", "size": 24}]}, "10.0.0.1/8"),
        ({"bridge": "a/b"}, "bridge"),
        ({"bridge": "x" * 16}, "bridge"),
        ({"firewall-table": "x; flush ruleset"}, "firewall-table"),
        ({"data-root": "relative"}, "data-root"),
        ({"default-shm-size": "many"}, "default-shm-size"),
        ({"max-concurrent-downloads": 0}, "max-concurrent-downloads"),
        ({"hosts": ["http://x"]}, "http://x"),
        ({"hosts": ["tcp://x:99999"]}, "99999"),
        ({"hosts": ["unix://relative"]}, "absolute"),
        ({"log-level": "loud"}, "log-level"),
        ({"default-ipc-mode": "x"}, "default-ipc-mode"),
        ({"log-driver": "splunk"}, "log-driver, log-opts: logger: no log driver named 'splunk'"),
        ({"log-opts": {"max-size": "big"}}, "log-driver, log-opts: .*invalid size: 'big'"),
    ],
)
def test_wrong_value_is_refused_naming_the_key(keys: dict[str, Any], part: str) -> None:
    with pytest.raises(InvalidConfiguration, match=part):
        build_config(keys)


@pytest.mark.parametrize("content", ["{", "[]", '"x"', "{} {}", "[" * 100_000])
def test_file_without_json_object_is_refused(tmp_path: Path, content: str) -> None:
    with pytest.raises(InvalidConfiguration, match=r"daemon\.json"):
        read_config(_file(tmp_path, content), {})


def test_reload_changes_only_reloadable_settings() -> None:
    new = build_config({"debug": True, "mtu": 1400, "labels": ["a=b"]}).settings

    after = apply_reload(Settings(), new)

    assert (after.debug, after.mtu, after.labels) == (True, 1500, ("a=b",))


def test_validate_says_ok(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = _file(tmp_path, {"debug": True})

    code = main(["daemon", "--config-file", str(file), "--validate", "-H", "tcp://127.0.0.1:1"])

    assert code == 0
    assert capsys.readouterr().out == "configuration OK\n"


def test_validate_prints_warnings(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = _file(tmp_path, {"insecure-registries": ["http://r.lan"]})

    code = main(["daemon", "--config-file", str(file), "--validate"])

    written = capsys.readouterr()
    assert (code, written.out) == (0, "configuration OK\n")
    assert written.err.startswith("warning: insecure-registries: 'http://r.lan' should not")


def test_validate_prints_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = _file(tmp_path, {"colour": 1})

    code = main(["daemon", "--config-file", str(file), "--validate"])

    assert code == 1
    assert "colour" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("options", "verifies"),
    [
        ({}, None),
        ({"tls": False}, None),
        ({"tls": True}, True),
        ({"tlsverify": True}, True),
        ({"tls": True, "tlsverify": True}, True),
        ({"tls": True, "tlsverify": False}, False),
        ({"tlsverify": False}, False),
    ],
)
def test_clients_are_verified_unless_tlsverify_is_false(
    options: dict[str, bool], verifies: bool | None, tmp_path: Path
) -> None:
    """`"tlsverify": false` still enables TLS, even on loopback."""
    tls = build_config({**options, "tlscert": str(_file(tmp_path, {}))}).access.tls

    assert verifies == (None if tls is None else tls.verify)


def test_named_file_that_is_missing_warns_at_the_start_and_fails_a_reload(tmp_path: Path) -> None:
    (warning,) = read_config(tmp_path / "absent.json", {}).warnings

    assert "absent.json does not exist" in warning
    with pytest.raises(InvalidConfiguration, match=r"absent\.json: No such file"):
        read_config(tmp_path / "absent.json", {}, must_exist=True)


def test_empty_values_are_defaults() -> None:
    """Docker's sample of all keys has them."""
    keys = {"data-root": "", "hosts": [], "mtu": 0, "log-level": "", "default-address-pools": []}

    assert build_config({}) == build_config(keys)


def test_label_may_be_repeated() -> None:
    assert build_config({"labels": ["a=b", "a=b"]}).settings.labels == ("a=b", "a=b")


@pytest.mark.parametrize("values", [{}, {"hosts": ["tcp://127.0.0.1:2375"]}, {"tlsverify": True}])
def test_dashboard_needs_a_tls_port(values: dict[str, Any]) -> None:
    with pytest.raises(InvalidConfiguration, match="dashboard: it needs a TLS port"):
        build_config({"dashboard": True, **values})
