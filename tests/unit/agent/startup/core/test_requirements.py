"""Missing requirements, and the command that installs them."""

from __future__ import annotations

from agent.startup.core.requirements import PROGRAMS, find_missing, format_install_command

OPTIONAL = ("docker", "git", "wg", "rsync", "restic", "ssh")


def test_one_of_several_programs_is_enough() -> None:
    available = {
        "crun",
        "conmon",
        "libnftables.so.1",
        "setpriv",
        "ps",
        "tini-static",
        *OPTIONAL,
    }

    assert find_missing(PROGRAMS, available) == []


def test_command_names_the_packages_of_this_system() -> None:
    missing = find_missing(PROGRAMS, {"setpriv", "ps", "tini-static", *OPTIONAL})

    assert format_install_command(missing, "apt-get") == "apt-get install runc conmon libnftables1"
    assert format_install_command(missing, "apk") == "apk add runc conmon nftables"
    assert format_install_command(missing, "") == ""


def test_dynamically_linked_tini_is_no_init_program() -> None:
    available = {"crun", "conmon", "libnftables.so.1", "setpriv", "ps", "tini", *OPTIONAL}

    assert [requirement.purpose for requirement in find_missing(PROGRAMS, available)] == [
        "docker run --init"
    ]


def test_programs_for_moves_and_backups_are_optional() -> None:
    missing = find_missing(PROGRAMS, {"runc", "conmon", "libnftables.so.1", "setpriv", "ps"})

    assert [requirement for requirement in missing if requirement.is_required] == []
    assert format_install_command(missing, "dnf").endswith(" rsync restic openssh-clients")
