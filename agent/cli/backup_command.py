"""`skep backup`: short for `skep cluster backup`."""

from __future__ import annotations

import argparse

from agent.cli import cluster_command
from agent.cli.host_flag import add_host_flag


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags."""
    add_host_flag(parser, "the daemon's or a manager's")
    cluster_command.add_backup_arguments(parser)
    parser.set_defaults(subcommand="backup")


def run(parsed: argparse.Namespace) -> int:
    """Write a backup."""
    return cluster_command.run(parsed)
