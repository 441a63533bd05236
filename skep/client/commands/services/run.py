"""`skep run`: run a command in a one-off task of a service, or start a job now."""

from __future__ import annotations

import argparse
import os

from skep.api.types.cluster.runs import OneOffRequest
from skep.client.command import Command, UsageError
from skep.client.commands.project.lookup import add_stack_flag
from skep.client.commands.project.targets import resolve_target
from skep.client.connection.api_client import connect
from skep.client.exit_codes import ExitCode
from skep.client.running import streams
from skep.client.running.job import run_job
from skep.client.running.one_off import run_one_off


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "service",
        metavar="SERVICE",
        help="a service; SERVICE.SLOT or SERVICE.NODE chooses the volumes",
    )
    parser.add_argument(
        "command",
        metavar="COMMAND",
        nargs=argparse.REMAINDER,
        help="the command and its arguments; without one, a job starts now",
    ).required = False
    add_process_flags(parser)
    add_stack_flag(parser, has_short_env=False)
    parser.add_argument(
        "--entrypoint", metavar="PROGRAM", help="replace the entrypoint; an empty one removes it"
    )
    parser.add_argument("-T", "--no-tty", action="store_true", help="never use a terminal")
    # Flags of `docker run` whose behaviour is already the default here.
    parser.add_argument("-i", "-t", "--rm", action="store_true", help=argparse.SUPPRESS)


def add_process_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags for a command's environment, user and working directory."""
    parser.add_argument(
        "-e",
        "--env",
        metavar="NAME[=VALUE]",
        action="append",
        default=[],
        help="set an environment variable; without a value, copy it from this shell",
    )
    parser.add_argument("-u", "--user", metavar="NAME[:GROUP]", help="run as this user")
    parser.add_argument("-w", "--workdir", metavar="FOLDER", help="the working directory")


def _run(args: argparse.Namespace) -> int:
    with resolve_target(args, args.service) as target:
        return _run_in_service(args, target)


def _run_in_service(args: argparse.Namespace, target: str) -> int:
    service, _, slot = target.partition(".")
    command = args.command[1:] if args.command[:1] == ["--"] else args.command
    if command and command[0].startswith("-") and args.entrypoint is None:
        raise UsageError(f"{command[0]} is not a command: put flags before the service's name")
    if not command and args.entrypoint is None:
        if slot or args.env or args.user or args.workdir:
            raise UsageError("a slot, -e, -u and -w need a command: a job runs as its spec says")
        return run_job(connect(args), service)
    has_terminal = not args.no_tty and streams.has_terminal()
    request = OneOffRequest(
        Cmd=command,
        Slot=slot,
        Entrypoint=[] if args.entrypoint is None else [args.entrypoint],
        Env=[*map(resolve_env_entry, args.env)],
        User=args.user or "",
        WorkingDir=args.workdir or "",
        Tty=has_terminal,
        OpenStdin=streams.has_input(),
        ConsoleSize=streams.get_terminal_size() if has_terminal else None,
    )
    return run_one_off(connect(args), service, request)


def resolve_env_entry(entry: str) -> str:
    """Return the value of -e as `NAME=VALUE`. Errors: UsageError."""
    if "=" in entry:
        return entry
    if entry not in os.environ:
        raise UsageError(
            f"the variable {entry} is not set here: write -e {entry}=VALUE, or --environment "
            "to select an environment"
        )
    return f"{entry}={os.environ[entry]}"


RUN = Command(
    description="Run a command in a one-off task, with the image, secrets, configs, volumes and "
    "networks of a service, on the node that has its data. The task gets no traffic, does not "
    "count as a replica, and is removed afterwards. It has a terminal if this command has one. "
    "In a project's folder, the compose file's names work too. Flags go before SERVICE.\n\n"
    "Without a command, start a job now, and show its output.\n\n"
    "The exit code is the command's or the job's. As with docker run, 125 means that Skep failed, "
    "126 that the command cannot be executed, and 127 that it was not found.",
    examples=(
        "skep run web sh",
        "skep run shop_db psql -h db -U shop < dump.sql",
        "skep run -u root -e DEBUG=1 queue.2 ls /data  # the volumes of the second slot",
        "skep run backup  # a scheduled job, now",
    ),
    add_arguments=_add_arguments,
    run=_run,
    error_exit_code=ExitCode.RUN_FAILED,
)
