"""The daemon's flags map to keys of daemon.json."""

from __future__ import annotations

import argparse
from typing import Any

import pytest

from agent.cli.daemon_flags import FILE_ONLY_KEYS, add_flags, flags_to_config
from agent.startup.options import KEYS


def _parse(*argv: str) -> dict[str, Any]:
    parser = argparse.ArgumentParser()
    add_flags(parser)
    return flags_to_config(parser.parse_args(argv))


def test_no_flags_set_no_keys() -> None:
    assert _parse() == {}


@pytest.mark.parametrize(
    ("argv", "expected"),
    [
        (["-H", "unix:///a", "--host", "unix:///b"], {"hosts": ["unix:///a", "unix:///b"]}),
        (["-D"], {"debug": True}),
        (["--live-restore=false"], {"live-restore": False}),
        (["--mtu", "1400"], {"mtu": 1400}),
        (["--tlsverify"], {"tlsverify": True}),
        (
            ["--log-opt", "max-size=1m", "--log-opt", "a=b=c"],
            {"log-opts": {"max-size": "1m", "a": "b=c"}},
        ),
        (["--add-runtime", "x=/opt/x"], {"runtimes": {"x": {"path": "/opt/x"}}}),
        (
            ["--default-address-pool", "base=10.0.0.0/8,size=24"],
            {"default-address-pools": [{"base": "10.0.0.0/8", "size": 24}]},
        ),
        (
            ["--default-ulimit", "nofile=1:2"],
            {"default-ulimits": {"nofile": {"Name": "nofile", "Soft": 1, "Hard": 2}}},
        ),
        (["--cdi-spec-dir", "/a", "--cdi-spec-dir", "/b"], {"cdi-spec-dirs": ["/a", "/b"]}),
        (["--default-shm-size", "64M"], {"default-shm-size": "64M"}),
    ],
)
def test_flags_convert_to_daemon_json_values(argv: list[str], expected: dict[str, Any]) -> None:
    assert _parse(*argv) == expected


@pytest.mark.parametrize(
    "argv",
    [
        ["--log-opt", "x"],
        ["--default-ulimit", "nofile=x"],
        ["--default-address-pool", "base=10.0.0.0/8"],
    ],
)
def test_malformed_flag_error_names_flag(argv: list[str]) -> None:
    with pytest.raises(ValueError, match=f"^{argv[0]}: "):
        _parse(*argv)


def test_every_key_has_a_flag() -> None:
    parser = argparse.ArgumentParser()
    add_flags(parser)

    assert set(KEYS) - FILE_ONLY_KEYS <= set(vars(parser)["_option_string_actions"]) | {
        action.dest for action in vars(parser)["_actions"]
    }
