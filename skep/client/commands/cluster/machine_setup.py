"""`skep cluster init` and `skep node add`: make machines nodes, through ssh and sudo."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import IPv4Network
from typing import Final

from skep.api.errors import InvalidArgument
from skep.api.labels.check import check_labels, normalize_labels
from skep.api.labels.row import LabelScope
from skep.api.labels.table.api_port import TLS
from skep.api.labels.table.wireguard import WIREGUARD
from skep.api.types.nodes import NodeRole
from skep.api.types.swarm import SwarmSpec
from skep.client.command import Command, UsageError
from skep.client.connection.api_client import connect
from skep.client.machines.connections import SshConnections, add_ssh_flags
from skep.client.machines.core.destination import parse_destination
from skep.client.machines.packages.finder import PackageFinder, add_package_flag
from skep.client.machines.plan import add_plan_flags
from skep.client.machines.setup.add import add_nodes
from skep.client.machines.setup.init import init_cluster
from skep.client.output.terminal import print_warning, print_warnings
from skep.client.waiting import parse_seconds

_MAX_MACHINES: Final = 50
_DESTINATION_HELP: Final = "as for ssh, optionally with :PORT; the user is root or may use sudo"


def _add_shared_arguments(parser: argparse.ArgumentParser) -> None:
    add_package_flag(parser)
    parser.add_argument(
        "--open-firewall",
        action="store_true",
        help="add the plan's rules to the machines' own firewalls; --yes alone does not",
    )
    add_plan_flags(parser)
    add_ssh_flags(parser)
    parser.add_argument(
        "--timeout",
        type=parse_seconds,
        default=120.0,
        metavar="DURATION",
        help="how long a node may take to work after its installation (default: 2m)",
    )


def _add_init_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("destination", metavar="USER@HOST", help=_DESTINATION_HELP)
    parser.add_argument(
        "--advertise-addr",
        default="",
        metavar="ADDRESS",
        help="the IP address or interface at which other nodes reach it (default: the address "
        "that ssh connects to)",
    )
    parser.add_argument(
        "--label",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="a label of the cluster, such as skep.acme.email; may be repeated",
    )
    parser.add_argument(
        "--no-wireguard", action="store_true", help="do not encrypt the traffic between nodes"
    )
    parser.add_argument("--tls", action="store_true", help="open the API's TLS port, for logins")
    parser.add_argument(
        "--default-addr-pool",
        action="append",
        default=[],
        type=_parse_subnet,
        metavar="SUBNET",
        help="the addresses of overlay networks, as for `docker swarm init`",
    )
    parser.add_argument(
        "--context", metavar="NAME", help="name of the new Docker context (default: the host name)"
    )
    parser.add_argument(
        "--no-switch", action="store_true", help="do not make the new context the current one"
    )
    parser.add_argument("--config", dest="docker_config", help=argparse.SUPPRESS)
    _add_shared_arguments(parser)


def _parse_subnet(text: str) -> str:
    try:
        return str(IPv4Network(text))
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a subnet such as 10.200.0.0/16"
        ) from None


def _read_labels(args: argparse.Namespace) -> dict[str, str]:
    """Return the new cluster's labels. They are checked here, before any machine is changed."""
    labels = {} if args.no_wireguard else {WIREGUARD.name: "on"}
    labels |= {TLS.name: "on"} if args.tls else {}
    for key, separator, value in (text.partition("=") for text in args.label):
        if not (key and separator):
            raise UsageError(f"--label {key}{separator} is not KEY=VALUE")
        labels[key] = value
    labels = normalize_labels(SwarmSpec(Labels=labels)).Labels
    print_warnings(check_labels(labels, LabelScope.SWARM))
    if (args.no_wireguard and WIREGUARD.read(labels)) or (args.tls and not TLS.read(labels)):
        raise InvalidArgument("a --label contradicts --no-wireguard or --tls: give only one")
    return labels


@contextmanager
def _advise_on_interrupt(unfinished: str) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        print_warning(
            f"interrupted: any running installation continues, and {unfinished}. Run this command "
            "again to resume where it stopped"
        )
        raise


def _init(args: argparse.Namespace) -> None:
    destination, labels = parse_destination(args.destination), _read_labels(args)
    with (
        _advise_on_interrupt("the cluster may lack its settings or its context"),
        SshConnections(args.sudo_password_file) as ssh,
        PackageFinder(args.package) as finder,
    ):
        init_cluster(args, ssh.open(destination), finder, labels)


def _add_node_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("destinations", nargs="+", metavar="USER@HOST", help=_DESTINATION_HELP)
    roles = parser.add_mutually_exclusive_group()
    for role in (NodeRole.MANAGER, NodeRole.WORKER):
        roles.add_argument(
            f"--{role}", dest="role", action="store_const", const=role, help=f"add them as {role}s"
        )
    parser.add_argument(
        "--advertise-addr",
        action="append",
        default=[],
        metavar="ADDRESS",
        help="the IP address or interface at which other nodes reach a machine: once for each "
        "machine, in their order, or one interface for all (default: an address that works)",
    )
    _add_shared_arguments(parser)


def _add(args: argparse.Namespace) -> None:
    destinations = [parse_destination(text) for text in args.destinations]
    if len(destinations) > _MAX_MACHINES:
        raise UsageError(f"add at most {_MAX_MACHINES} machines at a time")
    if len(set(destinations)) < len(destinations):
        raise UsageError("a machine is named twice")
    addresses = args.advertise_addr or [""]
    if len(addresses) == 1 and not re.fullmatch(r"[0-9.]+|.*:.*", addresses[0]):
        addresses = addresses * len(destinations)
    if len(addresses) != len(destinations):
        raise UsageError("give --advertise-addr once for each machine, or one interface for all")
    with (
        _advise_on_interrupt("a machine that has just joined stays paused"),
        SshConnections(args.sudo_password_file) as ssh,
    ):
        add_nodes(args, connect(args), ssh, dict(zip(destinations, addresses, strict=True)))


INIT = Command(
    description="Make a machine the first manager of a new cluster, through ssh and sudo. Checks "
    "the machine, shows a plan and asks; then installs Skep as a service, creates the cluster "
    "with WireGuard, and makes it the current Docker context.\n\n"
    "After an interruption, repeat the command. It changes nothing on a machine that is already "
    "set up.",
    examples=(
        "skep cluster init root@203.0.113.10",
        "skep cluster init admin@node1 --label skep.acme.email=admin@example.com",
        "skep cluster init admin@node1 --context prod --yes --open-firewall",
    ),
    add_arguments=_add_init_arguments,
    run=_init,
    has_connection_flags=False,
)
ADD = Command(
    description="Add machines to the cluster, through ssh and sudo. Checks all machines, tests "
    "their ports in both directions, shows a plan and asks; then installs the cluster's version "
    "of Skep, and waits until each node is Ready and reaches its peers.\n\n"
    "Reachable machines become managers if the cluster then has three managers. The rest become "
    "workers. After an interruption, repeat the command. It changes nothing on a machine that is "
    "already set up.",
    examples=(
        "skep node add admin@node2 admin@node3",
        "skep node add --worker --dry-run root@203.0.113.14:2222",
        "skep node add admin@node5 --advertise-addr eth1 --yes --open-firewall",
    ),
    add_arguments=_add_node_arguments,
    run=_add,
)
