"""Entry point of the `skep` command: parse the arguments and dispatch to a subcommand."""

from __future__ import annotations

import argparse
import importlib
import sys
from collections.abc import Sequence

from agent.cli.version_flag import add_version_flag

COMMANDS = {
    "daemon": ("agent.cli.daemon_command", "run a node: the engine and its API"),
    "cluster": ("agent.cli.cluster_command", "show the managers, and back up their state"),
    "backup": ("agent.cli.backup_command", "write the cluster's whole state to a file"),
    "network": ("agent.cli.network_command", "diagnose overlay networks"),
    "gateway": ("agent.cli.gateway_command", "show HTTP routes and their certificates"),
    "rollout": ("agent.cli.rollout_command", "control canaries and blue-green rollouts"),
    "secret": ("agent.cli.rotate_command", "create new versions of secrets"),
    "config": ("agent.cli.rotate_command", "create new versions of configs"),
    "service": (
        "agent.cli.service_command",
        "show a service's history, and roll back to an earlier revision",
    ),
    "upgrade": ("agent.cli.upgrade_command", "check whether this node is ready for an upgrade"),
    "doctor": ("agent.cli.doctor_command", "diagnose this node"),
    "check": ("agent.cli.check_command", "check this system for Skep's requirements"),
    "install": ("agent.cli.install_command", "set up the systemd service, or replace Docker's"),
    "migrate": ("agent.cli.migrate_command", "transfer everything from a Docker daemon"),
    "completion": ("agent.cli.completion_command", "print a shell completion script"),
    "version": ("agent.cli.version_command", "show the version"),
}
# Separate programs that parse their own command lines.
_EXTERNAL_COMMANDS = {
    "manager": ("agent.cli.manager_command", "run a standalone manager, without an engine")
}


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command line; return its exit code: 0 success, 1 failure, 2 invalid usage.

    Each subcommand is a module with `add_arguments(parser)` and `run(parsed) -> int`, imported
    only when used, so that help appears immediately.
    """
    argv = list(sys.argv[1:] if arguments is None else arguments)
    parser = argparse.ArgumentParser(
        prog="skep", description="A container engine that speaks the Docker Engine API."
    )
    add_version_flag(parser)
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", required=True)
    command_name = argv[0] if argv else ""
    for name, (module, summary) in _EXTERNAL_COMMANDS.items():
        commands.add_parser(name, help=summary, add_help=False)
        if name == command_name:
            external_exit_code: int = importlib.import_module(module).exec_program(argv[1:])
            return external_exit_code
    for name, (module, summary) in COMMANDS.items():
        subparser = commands.add_parser(
            name, help=summary, description=f"{summary[0].upper()}{summary[1:]}."
        )
        if name == command_name:
            importlib.import_module(module).add_arguments(subparser)
    parsed = parser.parse_args(argv)
    exit_code: int = importlib.import_module(COMMANDS[parsed.command][0]).run(parsed)
    return exit_code
