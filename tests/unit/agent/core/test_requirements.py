"""What a system lacks, and the command that installs it."""

from __future__ import annotations

from agent.core.requirements import PROGRAMS, find_missing, install_command


def test_one_of_several_programs_is_enough() -> None:
    found = {"crun", "conmon", "libnftables.so.1", "setpriv", "ps", "tini-static", "docker", "git"}

    assert [] == find_missing(PROGRAMS, found)


def test_command_names_the_packages_of_this_system() -> None:
    lacking = find_missing(PROGRAMS, {"setpriv", "ps", "tini-static", "docker", "git"})

    assert "apt-get install runc conmon libnftables1" == install_command(lacking, "apt-get")
    assert "apk add runc conmon nftables" == install_command(lacking, "apk")
    assert "" == install_command(lacking, "")


def test_dynamically_linked_tini_is_no_init_program() -> None:
    found = {"crun", "conmon", "libnftables.so.1", "setpriv", "ps", "tini", "docker", "git"}

    assert [each.purpose for each in find_missing(PROGRAMS, found)] == ["docker run --init"]
