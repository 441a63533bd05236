"""Links of the default bridge."""

from __future__ import annotations

import pytest

from engine.core.links import (
    build_link_environment,
    parse_link,
    parse_links,
    split_link_name,
    with_renamed_target,
    without_link,
)
from skep.api.types.containers import HostConfig


@pytest.mark.parametrize(
    ("text", "parsed"),
    [("db:sql", ("db", "sql")), ("db", ("db", "db")), ("/db:/web/sql", ("db", "sql"))],
)
def test_links_are_parsed(text: str, parsed: tuple[str, str]) -> None:
    """Both the user's form and inspect's form are accepted."""
    assert parse_link(text) == parsed


def test_link_environment_has_address_ports_and_variables() -> None:
    """The names are Docker's; `_PORT` is the lowest port."""
    ports = ["5433/tcp", "53/udp", "x"]

    environment = build_link_environment("web", "my-db", "172.17.0.2", ports, ["A=b", "HOME=/root"])

    assert environment[:3] == [
        "MY_DB_NAME=/web/my-db",
        "MY_DB_PORT=udp://172.17.0.2:53",
        "MY_DB_PORT_53_UDP=udp://172.17.0.2:53",
    ]
    assert "MY_DB_PORT_5433_TCP_ADDR=172.17.0.2" in environment
    assert environment[-1] == "MY_DB_ENV_A=b"


@pytest.mark.parametrize(("mode", "links"), [("bridge", [("db", "sql")]), ("shop", [])])
def test_only_the_default_bridge_has_links(mode: str, links: list[tuple[str, str]]) -> None:
    """On other networks they are aliases of the endpoint."""
    assert links == parse_links(HostConfig(NetworkMode=mode, Links=["db:sql"]))


@pytest.mark.parametrize(
    ("ref", "parts"),
    [("web/sql", ("web", "sql")), ("/web/sql", ("web", "sql")), ("/web", ("", "")), ("", ("", ""))],
)
def test_link_name_is_split_into_owner_and_alias(ref: str, parts: tuple[str, str]) -> None:
    assert parts == split_link_name(ref)


def test_links_are_removed_by_alias_and_follow_a_rename() -> None:
    """The alias stays when the other container gets another name."""
    host = HostConfig(Links=["db", "cache:c"])

    assert without_link(host, "db") == ["cache:c"]
    assert with_renamed_target(host, "db", "store") == ["store:db", "cache:c"]
