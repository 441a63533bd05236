"""The `ls`, `create` and `rm` subcommands of `skep secret` and `skep config`."""

from __future__ import annotations

import argparse
import time
from functools import partial

from skep.api.errors import InvalidArgument, SkepError, strip_rpc_prefix
from skep.api.types.objects import Driver, IDResponse
from skep.api.types.secrets import Secret, SecretSpec
from skep.client.command import Command, UsageError
from skep.client.commands.listings import add_listing_flags
from skep.client.commands.project.hints import suggest_full_name
from skep.client.commands.secrets.rotate import read_content
from skep.client.connection.api_client import ErrorResponse, api_path, connect
from skep.client.connection.objects import list_objects
from skep.client.core.listing_rows import format_age, split_numbers
from skep.client.exit_codes import ExitCode
from skep.client.filters import group_filters
from skep.client.output.formats import print_listing
from skep.client.output.tables import LabeledRow
from skep.client.output.terminal import print_error, print_lines

# Maps the fields of each listing to their headings.
_COLUMNS = {
    "secret": {"ID": "ID", "Name": "NAME", "Driver": "DRIVER"},
    "config": {"ID": "ID", "Name": "NAME"},
}
_TIME_COLUMNS = {"CreatedAt": "CREATED", "UpdatedAt": "UPDATED"}


class _ConfigRow(LabeledRow, kw_only=True):
    CreatedAt: str
    ID: str
    Labels: str
    Name: str
    UpdatedAt: str


class _SecretRow(_ConfigRow, kw_only=True):
    Driver: str


def _list(kind: str, args: argparse.Namespace) -> None:
    # A config has a subset of a secret's fields.
    objects = list_objects(connect(args), f"/{kind}s", Secret, group_filters(args.filter))
    objects.sort(key=lambda item: split_numbers(item.Spec.Name))
    now_ns, columns = time.time_ns(), _COLUMNS[kind] | _TIME_COLUMNS
    print_listing(
        args,
        [_build_row(kind, item, now_ns) for item in objects],
        [*columns.values()],
        lambda row: [getattr(row, name) for name in columns],
        field_headings=columns,
    )


def _build_row(kind: str, item: Secret, now_ns: int) -> _ConfigRow:
    spec = item.Spec
    fields = {
        "CreatedAt": format_age(item.CreatedAt, now_ns),
        "ID": item.ID,
        "Labels": ",".join(f"{key}={value}" for key, value in sorted(spec.Labels.items())),
        "Name": spec.Name,
        "UpdatedAt": format_age(item.UpdatedAt, now_ns),
    }
    driver = (spec.Driver or Driver()).Name
    row = _SecretRow(Driver=driver, **fields) if kind == "secret" else _ConfigRow(**fields)
    return row.with_labels(spec.Labels)


def _add_create_arguments(kind: str, parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help=f"name of the new {kind}")
    parser.add_argument(
        "file",
        metavar="FILE",
        nargs="?" if kind == "secret" else None,
        help="the content; - for standard input",
    )
    parser.add_argument(
        "-l",
        "--label",
        metavar="KEY[=VALUE]",
        type=_parse_label,
        action="append",
        default=[],
        help="set a label",
    )
    parser.add_argument(
        "--template-driver", metavar="DRIVER", help="golang, to expand the content for each task"
    )
    parser.set_defaults(driver=None)
    if kind == "secret":
        parser.add_argument("-d", "--driver", help="get the value from this driver, not from FILE")


def _parse_label(text: str) -> tuple[str, str]:
    key, _, value = text.partition("=")
    if not key.strip():
        raise argparse.ArgumentTypeError(f"{text!r} is not a label: write KEY=VALUE")
    return key, value


def _create(kind: str, args: argparse.Namespace) -> None:
    if args.driver and args.file is not None:
        raise UsageError("a secret with --driver has no content of its own: leave out FILE")
    if not args.driver and args.file is None:
        raise UsageError("name a FILE with the content, or - for standard input")
    api = connect(args)
    data = b"" if args.file is None else read_content(args.file)
    if args.file is not None and not data:
        source = "the standard input" if args.file == "-" else args.file
        raise InvalidArgument(f"{source} is empty, and a {kind} needs content")
    spec = SecretSpec(
        Name=args.name,
        Labels=dict(args.label),
        Data=data,
        Driver=Driver(args.driver) if args.driver else None,
        Templating=Driver(args.template_driver) if args.template_driver else None,
    )
    print_lines([api.post(f"/{kind}s/create", IDResponse, body=spec).ID])


def _add_rm_arguments(kind: str, parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", metavar=kind.upper(), nargs="+", help=f"a {kind}'s name or id")


def _remove(kind: str, args: argparse.Namespace) -> int:
    if "" in args.names:
        raise SkepError(f"the name of a {kind} is empty")
    api, exit_code = connect(args), ExitCode.OK
    for name in args.names:
        try:
            api.call("DELETE", api_path(f"{kind}s", name))
        except ErrorResponse as error:
            hint = suggest_full_name(args, kind, name, error)
            print_error(f"{args.prog}: {strip_rpc_prefix(error.message)}{hint}")
            exit_code = ExitCode.FAILED
        else:
            print_lines([name])
    return exit_code


def _define_ls(kind: str) -> Command:
    return Command(
        description=f"List the {kind}s. An older version is listed as NAME.ID.",
        examples=(f"skep {kind} ls", f"skep {kind} ls -f name=shop --format '{{{{.Name}}}}'"),
        add_arguments=partial(add_listing_flags, "id, label or name"),
        run=partial(_list, kind),
    )


def _define_create(kind: str, *examples: str) -> Command:
    return Command(
        description=f"Create a {kind}, and print its id. `skep {kind} rotate` changes it later.",
        examples=examples,
        add_arguments=partial(_add_create_arguments, kind),
        run=partial(_create, kind),
    )


def _define_rm(kind: str, name: str) -> Command:
    return Command(
        description=f"Remove {kind}s. Exit with 1 if one is missing or in use.",
        examples=(f"skep {kind} rm {name}",),
        add_arguments=partial(_add_rm_arguments, kind),
        run=partial(_remove, kind),
    )


SECRET_LS = _define_ls("secret")
SECRET_CREATE = _define_create(
    "secret",
    "skep secret create db-password password.txt",
    "openssl rand -hex 32 | skep secret create session-key -",
)
SECRET_RM = _define_rm("secret", "db-password")
CONFIG_LS = _define_ls("config")
CONFIG_CREATE = _define_create("config", "skep config create nginx-conf nginx.conf")
CONFIG_RM = _define_rm("config", "nginx-conf")
