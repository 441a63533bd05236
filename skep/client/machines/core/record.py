"""The record of what Skep's commands have added to a machine."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

from msgspec import Struct

from skep.api.data_root import DEFAULT_DATA_ROOT
from skep.client.machines.core.facts import Port

FirewallTool: TypeAlias = Literal["ufw", "firewalld", "nftables", "iptables"]

RECORD_VERSION: Final = 1
FILE_SIGNATURE: Final = "Written by `skep cluster init`"
"""Each of a record's `files` has this text near its start, until the user replaces the file."""


class FirewallRule(Struct, frozen=True):
    """A rule that accepts a port from anywhere.

    place:  firewalld's zone; the family, table and chain of nftables; or the program of iptables.
    """

    tool: FirewallTool
    port: Port
    place: str = ""

    @property
    def needs_unit(self) -> bool:
        """Whether its tool would forget it at a reboot."""
        return self.tool in ("nftables", "iptables")


class Departure(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What `skep node rm` must remember once neither the cluster nor the daemon can be asked.

    copied_volumes, spare_images:  the names and ids of the data that other nodes have too.
    has_left:       the machine has left the swarm, and its daemon has then given the fields below.
    unique:         describes each object that exists nowhere else.
    spare_volumes:  all volumes that are not among them.
    """

    node_id: str = ""
    copied_volumes: tuple[str, ...] = ()
    spare_images: tuple[str, ...] = ()
    has_left: bool = False
    data_root: str = DEFAULT_DATA_ROOT
    unique: tuple[str, ...] = ("data that its daemon has not listed",)
    spare_volumes: tuple[str, ...] = ()


class Record(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Each entry is written before its change is made, so the change may be missing.

    packages:         the packages that the machine lacked, including dependencies.
    former_packages:  all packages before an installation that has not been seen to end.
    has_new_group:    the machine lacked the group `docker`, which the package creates.
    docker_group:     the users that were added to the group `docker`.
    files:            the paths of files outside the packages.
    joining:          the id of the cluster that the machine is being added to, or "new" while it
                      creates one. It is "" once the command has finished.
    was_activated:    the node has become active in this join, which is then never undone.
    """

    version: int
    packages: tuple[str, ...] = ()
    former_packages: tuple[str, ...] = ()
    firewall_rules: tuple[FirewallRule, ...] = ()
    has_new_group: bool = False
    docker_group: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    joining: str = ""
    was_activated: bool = False
    departure: Departure | None = None


EMPTY_RECORD: Final = Record(version=RECORD_VERSION)
