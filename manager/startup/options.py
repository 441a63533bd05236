"""A manager's command line, and its input for an init."""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec

from api.errors import InvalidArgument
from api.http.listeners import Address, TcpAddress, TlsFiles, parse_address
from api.types.nodes import NodeDescription
from api.types.swarm import SwarmInitRequest

_ADDRESS = re.compile(r"(\[[0-9a-fA-F:.%\w]+\]|[^:\[\]\s]+):([0-9]{1,5})")
_PORT_LIMIT = 65536


@dataclass(frozen=True, slots=True)
class ManagerOptions:
    """Where a manager keeps its state, where it serves, and how it starts.

    join:    managers of the cluster to join; none if the state is complete.
    peers:   addresses of all managers, including this one, if no agent manages this manager: it
             then starts by itself, as standalone/bootstrap.py describes. The first of them may
             create the cluster.
    hosts:   further addresses for the Docker API, besides the socket.
    health:  address for health and metrics without TLS.
    """

    state_dir: Path
    socket: Path
    listen: str
    advertise: str
    init: bool = False
    join: tuple[str, ...] = ()
    force_new_cluster: bool = False
    log_level: str = "info"
    log_format: str = "text"
    peers: tuple[str, ...] = ()
    orders: Path | None = None
    join_token_file: Path | None = None
    unlock_key_file: Path | None = None
    hosts: tuple[Address, ...] = ()
    tls: TlsFiles | None = None
    health: str = ""


class InitConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The input of an init on standard input, as JSON.

    Backup: the path of a backup to start from instead of an empty cluster, and its key.
    """

    Request: SwarmInitRequest = SwarmInitRequest()
    Description: NodeDescription = msgspec.field(default_factory=NodeDescription)
    Backup: str = ""
    BackupKey: str = ""


def parse(arguments: Sequence[str]) -> ManagerOptions:
    """Return the options of a command line. An invalid one ends the process, as argparse does."""
    parser = argparse.ArgumentParser(
        prog="manager", description="One manager of a cluster: state, API on a unix socket, gRPC."
    )
    parser.add_argument("--state-dir", type=Path, required=True, metavar="DIR")
    parser.add_argument("--socket", type=Path, required=True, metavar="PATH")
    parser.add_argument("--listen", type=_address, required=True, metavar="ADDR:PORT")
    parser.add_argument(
        "--advertise",
        type=_address,
        metavar="ADDR:PORT",
        help="where other nodes reach this manager (default: --listen)",
    )
    begin = parser.add_mutually_exclusive_group()
    begin.add_argument(
        "--init", action="store_true", help="create a cluster; its settings are read from stdin"
    )
    begin.add_argument(
        "--join",
        type=_address,
        action="append",
        metavar="HOST:PORT",
        help="a manager of the cluster to join; repeat it for others",
    )
    begin.add_argument(
        "--force-new-cluster",
        action="store_true",
        help="continue as the only manager, with the present state",
    )
    begin.add_argument(
        "--peer",
        type=_address,
        action="append",
        metavar="HOST:PORT",
        help="each manager of the cluster, in one order, where managers run without agents: this "
        "one goes on with its state, or joins the others by the token, or begins the cluster if "
        "there is no token and it is named first",
    )
    _add_alone(parser)
    _add_listeners(parser)
    parser.add_argument(
        "--log-level", choices=("debug", "info", "warn", "error", "fatal"), default="info"
    )
    parser.add_argument("--log-format", choices=("text", "json"), default="text")
    found = vars(parser.parse_args(arguments))
    found["join"] = tuple(found["join"] or ())
    found["hosts"] = tuple(found.pop("host") or ())
    found["advertise"] = found["advertise"] or found["listen"]
    found["health"] = found["health"] or ""
    found["peers"] = tuple(found.pop("peer") or ())
    if found["peers"] and found["advertise"] not in found["peers"]:
        parser.error(f"--peer must name this manager too, as {found['advertise']}")
    found["tls"] = _tls(parser, [found.pop(name) for name in ("tlscert", "tlskey", "tlscacert")])
    return ManagerOptions(**found)


def _add_alone(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("with --peer")
    group.add_argument(
        "--orders", type=Path, metavar="FILE", help="how to begin the cluster, as --init reads it"
    )
    group.add_argument(
        "--join-token-file",
        type=Path,
        metavar="FILE",
        help="the managers' join token; read again until a manager takes it",
    )
    group.add_argument(
        "--unlock-key-file",
        type=Path,
        metavar="FILE",
        help="the key that opens a locked manager; read again until it fits",
    )


def _add_listeners(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("on the network")
    group.add_argument(
        "-H",
        "--host",
        type=_tcp_address,
        action="append",
        metavar="tcp://HOST:PORT",
        help="serve the Docker API here as well; beyond this machine only with the files below",
    )
    for name, what in (
        ("tlscert", "the server's certificate"),
        ("tlskey", "its key"),
        ("tlscacert", "the authority that signs clients' certificates"),
    ):
        group.add_argument(f"--{name}", type=Path, metavar="FILE", help=f"{what}, PEM")
    group.add_argument(
        "--health",
        type=_address,
        metavar="ADDR:PORT",
        help="serve /health/live, /health/ready and /metrics here, without TLS",
    )


def _tls(parser: argparse.ArgumentParser, files: Sequence[Path | None]) -> TlsFiles | None:
    certificate, key, authority = files
    if certificate is None and key is None and authority is None:
        return None
    if certificate is None or key is None or authority is None:
        parser.error("--tlscert, --tlskey and --tlscacert belong together")
    return TlsFiles(certificate, key, authority, verify=True)


def parse_init_config(raw: bytes) -> InitConfig:
    """Return the orders for an init, the defaults for b"". Errors: InvalidArgument."""
    try:
        return msgspec.json.decode(raw, type=InitConfig) if raw.strip() else InitConfig()
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"invalid orders for an init: {error}") from error


def _address(text: str) -> str:
    found = _ADDRESS.fullmatch(text)
    if found is None or not 0 < int(found[2]) < _PORT_LIMIT:
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST:PORT")
    return text


def _tcp_address(text: str) -> Address:
    try:
        found = parse_address(text)
    except InvalidArgument as error:
        raise argparse.ArgumentTypeError(error.message) from error
    if not isinstance(found, TcpAddress):
        raise argparse.ArgumentTypeError(f"{text!r} is not tcp://HOST:PORT")
    return found
