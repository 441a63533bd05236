"""`skep audit`: search the audit logs of all managers and nodes."""

from __future__ import annotations

import argparse
import shlex
from typing import get_args

from skep.api.access.operation import Action, Resource
from skep.api.types.auth.audit import MAX_RECORDS, RESULTS, AuditPage, AuditRecord
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, connect
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.terminal import print_warning, print_warnings
from skep.client.times import format_time, parse_since
from skep.process.times import SECOND_NS, from_api_time

_HEADINGS = ("TIME", "USER", "FROM", "ACTION", "OBJECT", "STACK", "RESULT", "DETAILS")
_DEFAULT_COUNT = 100
_TIMEOUT_S = 120.0
_FILTERS: dict[str, tuple[str, tuple[str, ...] | None]] = {
    "user": ("only the requests of this user", None),
    "stack": ("only the objects of this stack", None),
    "object": ("only the object with this name or id", None),
    "verb": ("only this verb, such as create, exec or logs", get_args(Action)),
    "kind": ("only this kind of object, such as service or rollout", get_args(Resource)),
    "operation": ("only this operation of the API, such as ServiceUpdate", None),
    "result": (f"only this result: {', '.join(RESULTS)}", RESULTS),
    "node": ("search only this node", None),
}
# A record's verb and kind already identify these operations, so the table omits their names.
_EXEC_OPERATIONS = ("ContainerExec", "ExecStart")
_IMPLIED_OPERATION_SUFFIXES = ("Create", "Update", "Delete", "Logs", "List", "Control")


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    for name, (text, choices) in _FILTERS.items():
        parser.add_argument(
            f"--{name}", action="append", choices=choices, metavar=name.upper(), help=text
        )
    parser.add_argument(
        "--since",
        type=parse_since,
        metavar="TIME",
        help="start at this time: a duration such as 10m, a date and time, or a Unix time",
    )
    parser.add_argument("--until", type=parse_since, metavar="TIME", help="end before this time")
    parser.add_argument(
        "-n",
        "--tail",
        type=_parse_count,
        default=None,
        metavar="N",
        help=f"show the newest N records, or all (default: {_DEFAULT_COUNT})",
    )
    add_format_flags(parser)


def _parse_count(text: str) -> float:
    if text == "all":
        return float("inf")
    if not (text.isascii() and text.isdecimal() and len(text) < 10 and int(text)):
        raise argparse.ArgumentTypeError(f"{text!r} is neither a positive number nor all")
    return int(text)


def _run(args: argparse.Namespace) -> None:
    page = _search(connect(args), args, args.tail or _DEFAULT_COUNT)
    print_listing(args, page.Records[::-1], _HEADINGS, _format_row)
    if page.HasMore and args.tail is None:
        print_warning(f"these are the newest {_DEFAULT_COUNT} records; -n all shows the rest")
    print_warnings(page.Warnings)


def _search(api: ApiClient, args: argparse.Namespace, count: float) -> AuditPage:
    """Read pages, newest first, until `count` records are collected or the log is exhausted."""
    query = {name: getattr(args, name) for name in (*_FILTERS, "since", "until")}
    records: list[AuditRecord] = []
    warnings: dict[str, None] = {}
    while True:
        query["limit"] = min(count - len(records), MAX_RECORDS)
        page = api.get("/cluster/audit", AuditPage, query=query, timeout_s=_TIMEOUT_S)
        records += page.Records
        warnings |= dict.fromkeys(page.Warnings)
        if not (page.HasMore and page.Records) or len(records) >= count:
            return AuditPage(Records=records, HasMore=page.HasMore, Warnings=list(warnings))
        query["until"] = "{}.{:09}".format(*divmod(from_api_time(records[-1].Time), SECOND_NS))


def _format_row(record: AuditRecord) -> list[str]:
    is_implied = (
        record.Operation.endswith(_IMPLIED_OPERATION_SUFFIXES)
        or record.Operation in _EXEC_OPERATIONS
    )
    details = [] if is_implied and record.Kind != "access" else [record.Operation]
    details += [f"{key}={_format_detail(value)}" for key, value in record.Details.items()]
    cells = (record.User, record.From, f"{record.Verb} {record.Kind}", record.Object, record.Stack)
    return [
        _format_record_time(record.Time),
        *(cell or "-" for cell in cells),
        record.Result,
        "; ".join(filter(None, (" ".join(details), record.Error))),
    ]


def _format_record_time(text: str) -> str:
    return format_time(text) if from_api_time(text) else text


def _format_detail(value: object) -> str:
    if isinstance(value, list):
        return f"[{shlex.join(map(str, value))}]"
    return str(value).lower() if isinstance(value, bool) else shlex.quote(str(value))


AUDIT = Command(
    description="Search the audit log, which records changes, execs and reads with their user, "
    "source and result. Each manager and node keeps its own records while the cluster has an "
    "access policy; a warning names any that did not respond.\n\n"
    "A record must match all filters. Repeat a filter to allow several values.",
    examples=(
        "skep audit --kind rollout --stack shop  # who promoted what",
        "skep audit --user alice --since 24h",
        "skep audit --result refused -n 20",
        "skep audit -n all --format json",
    ),
    add_arguments=_add_arguments,
    run=_run,
)
