"""`skep cluster tls` and `skep cluster tls-ca`: manage the API's TLS port, and print its CA."""

from __future__ import annotations

import argparse
from collections.abc import Mapping

from msgspec.structs import replace

from skep.api.access.credentials import get_token_fingerprint
from skep.api.errors import Conflict, Forbidden, NotFound, SkepError
from skep.api.labels.table.api_port import TLS, TLS_DASHBOARD, TLS_NAMES, TLS_PORT, TLS_WORKERS
from skep.api.types.auth.access import AccessDecision
from skep.api.types.auth.api_port import STATUS_PATH, ApiPortState, ApiPortStatus
from skep.client.api_port.first_admin import create_admin
from skep.client.api_port.settings import (
    DEFAULT_TIMEOUT_S,
    fetch_status,
    list_changing_nodes,
    list_failures,
    set_labels,
    wait_for_nodes,
)
from skep.client.api_port.summary import describe_login, format_nodes, list_notes
from skep.client.command import Command, UsageError
from skep.client.connection.api_client import ApiClient, connect
from skep.client.connection.pinning import fetch_ca, fetch_pinned_ca, parse_fingerprint
from skep.client.connection.token import TOKEN_VARIABLE, read_token_variable
from skep.client.exit_codes import ExitCode
from skep.client.login.trust import confirm_ca
from skep.client.login.workers import parse_tls_address
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.terminal import print_error, print_lines, print_warning, print_warnings
from skep.client.waiting import add_timeout_flag

_SETTINGS = ("port", "name", "name_rm", "workers", "dashboard", "admin")


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--port", metavar="PORT", help=f"the TCP port (default: {TLS_PORT.default})"
    )
    parser.add_argument(
        "--name",
        action="append",
        help="add a name or address by which users reach the managers (repeatable)",
    )
    parser.add_argument(
        "--name-rm", action="append", metavar="NAME", help="remove a name that --name has added"
    )
    for flag, text in (
        ("workers", "open the port on workers too"),
        ("dashboard", "serve the dashboard"),
    ):
        parser.add_argument(f"--{flag}", action="store_const", const="on", help=text)
        parser.add_argument(
            f"--no-{flag}", dest=flag, action="store_const", const="off", help=f"undo --{flag}"
        )
    parser.add_argument(
        "--admin",
        metavar="USER",
        help="make this user an administrator, and print a one-time token",
    )
    actions = parser.add_mutually_exclusive_group()
    actions.add_argument("--status", action="store_true", help="only show the state")
    actions.add_argument("--off", action="store_true", help="close the port on all nodes")
    actions.add_argument(
        "--rotate-ca", action="store_true", help="replace the CAs; all users must log in again"
    )
    parser.add_argument(
        "--force", action="store_true", help="proceed even if this ends your own connection"
    )
    add_timeout_flag(parser, f"wait at most this long (default: {DEFAULT_TIMEOUT_S:g}s)")
    add_format_flags(parser)


def _run(args: argparse.Namespace) -> ExitCode:
    has_settings = any(getattr(args, name) is not None for name in _SETTINGS)
    if has_settings and (args.status or args.off or args.rotate_ca):
        raise UsageError("--status, --off and --rotate-ca take no settings")
    if args.admin is not None and (args.format or args.json):
        raise UsageError("--admin prints text: for scripts, use `skep token create`")
    api = connect(args)
    before = fetch_status(api)
    if args.status:
        _print_status(args, before, list_failures(before))
        return ExitCode.OK
    labels = {} if args.rotate_ca else _choose_labels(args, before)
    ends_connection = _ends_own_connection(args, api, before, labels)
    if ends_connection and not args.force:
        _check_permission(api)
        raise Conflict(
            f"this would end your own connection to {api.endpoint}: run the command on a manager "
            "or through ssh, or add --force"
        )
    if args.rotate_ca:
        before = api.post(f"{STATUS_PATH}/rotate", ApiPortStatus)
    else:
        set_labels(api, labels)
    if ends_connection:
        print_lines([f"The CA's fingerprint is {before.Fingerprint}."] if args.rotate_ca else [])
        print_warning("the change is stored, but this connection cannot see its result")
        return ExitCode.UNKNOWN
    return _report(args, api, before, wait_for_nodes(api, args.timeout or DEFAULT_TIMEOUT_S))


def _check_permission(api: ApiClient) -> None:
    """Refuse a user who may not change the port, for whom --force would be bad advice."""
    query = {"verb": "update", "kind": "cluster"}
    decision = api.get("/access/can-i", AccessDecision, query=query)
    if not decision.IsAllowed:
        raise Forbidden(f"you may not change the TLS port: {decision.Reason}")


def _choose_labels(args: argparse.Namespace, status: ApiPortStatus) -> dict[str, str]:
    if args.off:
        return {TLS.name: "off"}
    labels = {TLS.name: "on", TLS_WORKERS.name: args.workers, TLS_DASHBOARD.name: args.dashboard}
    if args.port is not None:
        labels[TLS_PORT.name] = str(TLS_PORT.parse_text(args.port))
    if args.name or args.name_rm:
        added, removed = (
            TLS_NAMES.parse_text(",".join(n or ())) for n in (args.name, args.name_rm)
        )
        if unknown := [name for name in removed if name not in status.Names]:
            raise NotFound(f"{unknown[0]} is not among the names that --name has added")
        names = dict.fromkeys([*status.Names, *added])
        labels[TLS_NAMES.name] = ",".join(name for name in names if name not in removed)
    return {key: value for key, value in labels.items() if value is not None}


def _ends_own_connection(
    args: argparse.Namespace, api: ApiClient, status: ApiPortStatus, labels: Mapping[str, str]
) -> bool:
    host = api.endpoint.host
    if api.endpoint.tls is None or not any(host in node.Names for node in status.Nodes):
        return False
    is_moved = labels.get(TLS_PORT.name, str(status.Port)) != str(status.Port)
    is_name_removed = host in status.Names and host not in labels.get(TLS_NAMES.name, host).split(
        ","
    )
    return bool(args.off or args.rotate_ca or is_moved or is_name_removed)


def _report(
    args: argparse.Namespace, api: ApiClient, before: ApiPortStatus, status: ApiPortStatus
) -> ExitCode:
    failures = list_failures(status)
    if args.admin is None or failures:
        _print_status(args, status, [])
    else:
        print_lines([*format_nodes(status), ""])
        print_warnings(list_notes(status))
        token = create_admin(api, status, args.admin)
        print_lines(["", *describe_login(replace(status, HasPolicy=True), has_token=True)])
        print_lines([f"The token of {token.User}, for one login within a day:", f"  {token.Token}"])
    open_ids = {node.ID for node in status.Nodes}
    print_warnings(
        f"{node.Hostname} is down, and closes its port only when it returns"
        for node in before.Nodes
        if node.State is ApiPortState.DOWN and node.ID not in open_ids
    )
    if not failures:
        return ExitCode.OK
    advice = "The setting stays, and the nodes keep trying. `skep cluster tls --status` shows them."
    print_error("\n".join([*(f"{args.prog}: {failure}" for failure in failures), advice]))
    return ExitCode.TIMED_OUT if list_changing_nodes(status) else ExitCode.FAILED


def _print_status(args: argparse.Namespace, status: ApiPortStatus, warnings: list[str]) -> None:
    lines = format_nodes(status) or ["The TLS port is closed."]
    instructions = list(describe_login(status))
    print_object(args, status, [*lines, "", *instructions] if instructions else lines)
    print_warnings([*list_notes(status), *warnings])


def _add_ca_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "address", metavar="ADDRESS", nargs="?", help="a manager's TLS port, as HOST[:PORT]"
    )
    parser.add_argument(
        "--ca-fingerprint",
        metavar="SHA256",
        help=f"the expected fingerprint (default: the one in ${TOKEN_VARIABLE})",
    )


def _print_ca(args: argparse.Namespace) -> None:
    source = TOKEN_VARIABLE if args.ca_fingerprint is None else "--ca-fingerprint"
    if args.address is None:
        if args.ca_fingerprint is not None:
            raise UsageError("--ca-fingerprint needs a manager's ADDRESS")
        pem = fetch_status(connect(args)).ManagerCA
    elif args.ca_fingerprint is not None:
        fingerprint = parse_fingerprint(args.ca_fingerprint)
        pem = fetch_pinned_ca(parse_tls_address(args.address), fingerprint, source).pem
    elif fingerprint := get_token_fingerprint(read_token_variable()):
        pem = fetch_pinned_ca(parse_tls_address(args.address), fingerprint, source).pem
    elif (ca := fetch_ca(endpoint := parse_tls_address(args.address))) is not None:
        confirm_ca(endpoint, ca)
        pem = ca.pem
    else:
        raise SkepError(f"{endpoint} has no certificate from `skep cluster tls`")
    if not pem:
        raise NotFound("the cluster has no CA for a TLS port yet: run `skep cluster tls`")
    print_lines(pem.splitlines())


COMMAND = Command(
    description="Open the API's TLS port on all managers, wait until each serves, and print how to "
    "log in. The cluster issues and renews the certificates, and nodes that join later follow. "
    "Settings that you leave out stay as they are.\n\n"
    "The port admits only users who log in, which needs an access policy. If the cluster has none, "
    "--admin creates one, in which you and the Unix group docker remain administrators.",
    examples=(
        "skep cluster tls --admin alice",
        "skep cluster tls --workers --dashboard --name skep.example.com",
        "skep cluster tls --status",
        "skep cluster tls --off",
    ),
    add_arguments=_add_arguments,
    run=_run,
)
CA = Command(
    description="Print the CA of the managers' TLS port, for curl, SDKs and browsers. With an "
    "address, get it from that port without a login, and verify it by its fingerprint.",
    examples=("skep cluster tls-ca > ca.pem", "skep cluster tls-ca node1 > ca.pem"),
    add_arguments=_add_ca_arguments,
    run=_print_ca,
)
