"""`skep dashboard`: open the dashboard in a browser, through a loopback port."""

from __future__ import annotations

import argparse
import re
import socket
from urllib.parse import quote

from skep.client.command import Command
from skep.client.connection.resolve import choose_context, resolve_endpoint
from skep.client.docker_config import DEFAULT_CONTEXT

DEFAULT_PORT = 7537  # SKEP on a phone keypad
_MAX_PORT = 65535
_SECTIONS = ("stacks", "services", "nodes", "secrets", "tasks", "events", "audit")
_URL_PREFIX = re.compile(r"^(https?://[^/]*)?/?(dashboard(/|$))?")


def parse_page(text: str) -> str:
    """Return the encoded path and query of a page, which may be given as a full URL."""
    page = _URL_PREFIX.sub("", text.partition("#")[0])
    if re.split(r"[/?]", page)[0] not in ("", *_SECTIONS):
        raise argparse.ArgumentTypeError(
            f"unknown page {page!r}: a page starts with one of {', '.join(_SECTIONS)}"
        )
    return quote(page, safe="/?&=%+:,", errors="replace")


def _parse_port(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,5}", text) or int(text) > _MAX_PORT:
        raise argparse.ArgumentTypeError(f"invalid port {text!r}: expected 0 to {_MAX_PORT}")
    return int(text)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "page",
        metavar="PAGE",
        nargs="?",
        default="",
        type=parse_page,
        help="a page such as nodes or services/web/rollout, or an address that a colleague shared",
    )
    parser.add_argument(
        "--port",
        metavar="N",
        type=_parse_port,
        help=f"the port on 127.0.0.1; 0 takes a free one (default: {DEFAULT_PORT}, if it is free)",
    )
    parser.add_argument("--no-open", action="store_true", help="only print the address")


def _run(args: argparse.Namespace) -> None:
    from skep.client.dashboard.run import run_dashboard  # noqa: PLC0415 - slow to import

    endpoint, context = resolve_endpoint(args), choose_context(args)
    run_dashboard(
        endpoint,
        (endpoint.host or socket.gethostname()) if context == DEFAULT_CONTEXT else context,
        args.page,
        DEFAULT_PORT if args.port is None else args.port,
        may_use_other_port=args.port is None,
        should_open=not args.no_open,
    )


DASHBOARD = Command(
    description="Open the dashboard in a browser, and serve it on a loopback port until Ctrl-C. It "
    "connects to a manager as the other commands do, and has your permissions.\n\n"
    "The printed URL logs one browser in, and expires soon. Press Enter for a new one.",
    examples=(
        "skep dashboard",
        "skep --context prod dashboard services/web/rollout",
        "skep dashboard --no-open --port 8000",
    ),
    add_arguments=_add_arguments,
    run=_run,
)
