"""The manager's command line and its init config."""

from __future__ import annotations

from pathlib import Path

import pytest

from manager.startup.options import InitConfig, parse_init_config, parse_options
from skep.api.errors import InvalidArgument

_COMMON = ("--state-dir", "/s", "--socket", "/m.sock", "--listen", "0.0.0.0:2377")


def test_address_to_advertise_is_the_listening_one_by_default() -> None:
    options = parse_options(_COMMON)

    assert options.advertise == "0.0.0.0:2377"
    assert (options.state_dir, options.init, options.join) == (Path("/s"), False, ())


def test_init_and_join_exclude_one_another(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        parse_options([*_COMMON, "--init", "--join", "a:2377"])

    assert "not allowed" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("flags", "problem"),
    [
        (("--peer", "a:2377"), "must name this manager too"),
        (("--peer", "0.0.0.0:2377", "--init"), "not allowed"),
        (("--host", "unix:///x.sock"), "is not tcp://HOST:PORT"),
        (("--tlscert", "c.pem"), "must be given together"),
        (("--dashboard", "--host", "tcp://127.0.0.1:2375"), "needs a TLS port"),
    ],
)
def test_invalid_flag_combinations_are_refused(
    flags: tuple[str, ...], problem: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        parse_options([*_COMMON, *flags])

    assert problem in capsys.readouterr().err


def test_join_may_be_repeated() -> None:
    assert parse_options([*_COMMON, "--join", "a:1", "--join", "b:2"]).join == ("a:1", "b:2")


@pytest.mark.parametrize("text", ["", "host", "host:0", "host:70000", "a:b:1", "h ost:1"])
def test_address_without_a_port_is_refused(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        parse_options([*_COMMON, "--join", text])

    assert "is not HOST:PORT" in capsys.readouterr().err


def test_ipv6_address_is_accepted_in_brackets() -> None:
    assert parse_options([*_COMMON, "--advertise", "[fd00::1]:2377"]).advertise == "[fd00::1]:2377"


def test_init_config_has_the_request_and_the_node_description() -> None:
    config = parse_init_config(
        b'{"Request": {"AutoLockManagers": true}, "Description": {"Hostname": "h"}}'
    )

    assert (config.Request.AutoLockManagers, config.Description.Hostname) == (True, "h")


def test_empty_init_config_gives_the_defaults() -> None:
    assert parse_init_config(b"\n") == InitConfig()


def test_malformed_init_config_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="invalid settings for an init"):
        parse_init_config(b'{"Request": 7}')
