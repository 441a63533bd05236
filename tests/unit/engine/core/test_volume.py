"""Names and options of the local driver."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.core.volume import (
    MS_BIND,
    check_name,
    check_options,
    find_server,
    plan_mount,
    redact_passwords,
    with_server_address,
)
from skep.api.errors import InvalidArgument


@pytest.mark.parametrize("name", ["data", "a1", "A_b-c.d", "0" * 64, "x" * 255, "a.."])
def test_name_is_accepted(name: str) -> None:
    check_name(name)


@pytest.mark.parametrize(
    "name", ["", "..", ".trash", "-v", "a/b", "../etc", "a\n", "a\0b", "ä1", "a b", "_x", "a/.."]
)
def test_name_with_other_characters_is_refused(name: str) -> None:
    with pytest.raises(InvalidArgument, match="includes invalid characters for a local volume"):
        check_name(name)


def test_invalid_name_has_dockers_message() -> None:
    with pytest.raises(InvalidArgument) as refusal:
        check_name("a/b")

    assert refusal.value.message == (
        '"a/b" includes invalid characters for a local volume name, only '
        '"[a-zA-Z0-9][a-zA-Z0-9_.-]" are allowed. If you intended to pass a host directory, '
        "use absolute path"
    )


def test_name_of_one_character_is_too_short() -> None:
    with pytest.raises(InvalidArgument, match="too short, names should be at least two"):
        check_name("a")


def test_name_longer_than_a_file_name_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="too long: 256"):
        check_name("x" * 256)


@given(st.text())
def test_accepted_name_is_one_plain_path_element(name: str) -> None:
    """Attack: names with `..`, NUL, newline or a slash must not become paths."""
    try:
        check_name(name)
    except InvalidArgument:
        return
    assert name not in {".", ".."}
    assert not set(name) & set("/\0\n ")
    assert not name.startswith((".", "-"))
    assert name.isascii()


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"type": "tmpfs", "device": "tmpfs", "o": "size=1m"},
        {"type": "none", "device": "/srv", "o": "bind"},
        {"device": "/srv", "o": "bind,ro"},
        {"type": "nfs", "device": ":/export", "o": "addr=10.0.0.1"},
    ],
)
def test_options_are_accepted(options: dict[str, str]) -> None:
    check_options(options)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"colour": "red"}, 'invalid option: "colour"'),
        ({"type": "tmpfs"}, 'missing required option: "device"'),
        ({"o": "bind"}, 'missing required option: "device"'),
        ({"device": "/dev/sda"}, 'missing required option: "type"'),
        ({"type": "tmpfs", "device": "a\0b"}, "NUL"),
    ],
)
def test_options_are_refused(options: dict[str, str], message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        check_options(options)


def test_mount_flags_are_separated_from_filesystem_data() -> None:
    plan = plan_mount({"type": "tmpfs", "device": "tmpfs", "o": "ro,size=1m,nosuid,uid=7,rw"})

    assert plan is not None
    assert (plan.flags, plan.data) == (0x2, "size=1m,uid=7")


def test_bind_is_a_flag_and_plain_volume_has_no_mount() -> None:
    plan = plan_mount({"type": "none", "device": "/srv", "o": "bind"})

    assert plan is not None
    assert plan.flags & MS_BIND
    assert plan_mount({}) is None


@pytest.mark.parametrize(
    ("fstype", "device", "o", "server", "data"),
    [
        ("nfs", ":/export", "addr=nas.lan,rw,nolock", "nas.lan", "nolock,addr=10.0.0.9"),
        ("nfs4", "nas.lan:/export", "", "nas.lan", "addr=10.0.0.9"),
        ("nfs", "[fd00::9]:/export", "", "fd00::9", "addr=10.0.0.9"),
        ("cifs", "//nas/share", "username=a", "nas", "username=a,addr=10.0.0.9"),
        ("cifs", "//nas/share", "ip=10.0.0.8", "10.0.0.8", "addr=10.0.0.9"),
    ],
)
def test_network_filesystem_gets_the_server_address(
    fstype: str, device: str, o: str, server: str, data: str
) -> None:
    """mount(2) does not resolve names; mount(8) has helpers for that."""
    plan = plan_mount({"type": fstype, "device": device, "o": o})

    assert plan is not None
    assert server == find_server(plan)
    assert data == with_server_address(plan, "10.0.0.9").data


def test_other_file_systems_have_no_server() -> None:
    plan = plan_mount({"type": "tmpfs", "device": "a:/b", "o": "addr=x"})

    assert plan is not None
    assert find_server(plan) == ""


def test_passwords_in_mount_options_are_masked() -> None:
    assert redact_passwords("username=a,password=x=y,ro") == "username=a,password=********,ro"
