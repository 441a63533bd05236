"""`skep migrate`: transfer images, networks, volumes and containers from a Docker daemon."""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from agent.cli.user_input import confirm, parse_socket_path
from agent.migration.core.inventory import Json, get_name, get_restart_policy, is_running
from agent.migration.core.plan import KINDS, MigrationPlan, plan_migration
from agent.migration.core.requests import keeps_subnets
from agent.migration.daemon import DaemonClient
from agent.migration.env import MigrationEnv, ProgressPrinter
from agent.migration.journal_file import open_journal
from agent.migration.move import execute_plan
from agent.migration.swarm import load_swarm, save_swarm, write_stack
from agent.migration.switch import finish_switchover
from agent.startup.config import DEFAULT_HOST
from skep.api.errors import InvalidArgument, SkepError
from skep.client.command import Command


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags."""
    parser.add_argument(
        "--from",
        dest="source",
        default="unix:///var/run/docker.sock",
        metavar="ADDRESS",
        help="the old daemon's socket (default: %(default)s)",
    )
    parser.add_argument(
        "-H", "--host", default=DEFAULT_HOST, metavar="ADDRESS",
        help="the new daemon's socket (default: %(default)s)",
    )  # fmt: skip
    parser.add_argument("--dry-run", action="store_true", help="show the plan, and exit")
    parser.add_argument(
        "--only",
        default=",".join(KINDS),
        metavar="KINDS",
        help="comma-separated kinds to transfer: images, networks, volumes, containers",
    )
    swarm = parser.add_mutually_exclusive_group()
    swarm.add_argument(
        "--save-swarm",
        type=Path,
        metavar="FILE",
        help="save the old swarm's services, networks, configs, secrets and node labels, and exit",
    )
    swarm.add_argument(
        "--load-swarm",
        type=Path,
        metavar="FILE",
        help="create the objects of --save-swarm on the new daemon's swarm, and exit",
    )
    parser.add_argument(
        "--rerun-jobs",
        action="store_true",
        help="with --load-swarm: also create the jobs that have completed, which runs them again",
    )
    swarm.add_argument(
        "--stack-file",
        type=Path,
        metavar="FILE",
        help="write the old swarm's services as a stack file for `docker stack deploy`, and exit",
    )
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation")


def run(parsed: argparse.Namespace) -> int:
    """Show the plan, ask for confirmation, and execute it; return 0 if nothing failed."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        docker_api = DaemonClient(parse_socket_path(parsed.source), "the old daemon")
        if parsed.stack_file is not None:
            return _write_stack(docker_api, parsed.stack_file)
        if parsed.save_swarm is not None:
            return _save_swarm(docker_api, parsed.save_swarm)
        skep_api = DaemonClient(parse_socket_path(parsed.host), "the new daemon")
        if parsed.load_swarm is not None:
            return _load_swarm(skep_api, parsed)
        docker_id, skep_info = docker_api.get("/info")["ID"], skep_api.get("/info")
        if docker_id == skep_info["ID"]:
            raise InvalidArgument("both addresses belong to the same daemon")
        with open_journal(Path(skep_info["DockerRootDir"]), docker_id) as journal:
            return _migrate(MigrationEnv(docker_api, skep_api, journal, ProgressPrinter()), parsed)
    except (SkepError, OSError) as error:
        sys.stderr.write(f"skep migrate: {error}\n")
    except KeyboardInterrupt:
        sys.stderr.write("skep migrate: interrupted; run the command again for the rest\n")
    return 1


def _migrate(env: MigrationEnv, parsed: argparse.Namespace) -> int:
    kinds, print_line = _parse_kinds(parsed.only), env.progress.print_line
    if switchover := env.journal.current.switch:
        names = ", ".join(member.name for member in switchover.members)
        print_line(f"The move of {names} was interrupted, and is completed or rolled back first.")
        if not parsed.dry_run:
            finish_switchover(env)
    docker_inventory = env.docker_api.fetch_inventory()
    migration_plan = plan_migration(
        docker_inventory, env.skep_api.fetch_inventory(), kinds, env.journal.current
    )
    for line in (*_summarize(migration_plan), *(f"note: {note}" for note in migration_plan.notes)):
        print_line(line)
    if migration_plan.is_empty or parsed.dry_run:
        return 0
    if not parsed.yes and not confirm("Continue?"):
        return 1
    if failure_count := execute_plan(env, docker_inventory, migration_plan):
        print_line(f"{failure_count} could not be moved. Run the command again for the rest.")
        return 1
    print_line("Done.")
    return 0


def _parse_kinds(text: str) -> set[str]:
    kinds = {kind.strip() for kind in text.split(",")}
    if unknown := kinds - set(KINDS):
        raise InvalidArgument(
            f"--only: {', '.join(sorted(unknown))} is not one of {', '.join(KINDS)}"
        )
    return kinds


def _summarize(migration_plan: MigrationPlan) -> Iterator[str]:
    if migration_plan.is_empty:
        yield (
            "Nothing to transfer."
            if migration_plan.notes
            else "Everything has been transferred already."
        )
        return
    megabytes = sum(image.size_bytes for image in migration_plan.images) / 1e6
    yield f"images       {len(migration_plan.images)}, at most {megabytes:.0f} MB"
    yield f"networks     {_join_names(migration_plan.networks)}"
    yield f"volumes      {_join_names(migration_plan.volumes)}"
    yield f"containers   {_join_names(migration_plan.containers)}"
    if bridges := [network for network in migration_plan.networks if not keeps_subnets(network)]:
        yield f"New subnets for: {_join_names(bridges)}"
    for group in migration_plan.groups:
        if running := list(filter(is_running, group)):
            yield f"Stopped while their data is copied: {_join_names(running)}"
    if with_restart_policy := list(filter(get_restart_policy, migration_plan.containers)):
        yield f'On Docker the restart policy becomes "no" for: {_join_names(with_restart_policy)}'


def _join_names(resources: Iterable[Json]) -> str:
    return ", ".join(map(get_name, resources)) or "none"


def _write_stack(docker_api: DaemonClient, file: Path) -> int:
    sys.stdout.writelines(f"note: {line}\n" for line in write_stack(docker_api, file))
    sys.stdout.write(f"Deploy it with:  docker stack deploy -c {file} NAME\n")
    return 0


def _save_swarm(docker_api: DaemonClient, file: Path) -> int:
    sys.stdout.writelines(f"note: {line}\n" for line in save_swarm(docker_api, file))
    sys.stdout.write(f"On a manager of the new swarm, run:  skep migrate --load-swarm {file}\n")
    return 0


def _load_swarm(skep_api: DaemonClient, parsed: argparse.Namespace) -> int:
    if parsed.dry_run:
        raise InvalidArgument("--load-swarm has no --dry-run; it only adds missing objects")
    print_line = ProgressPrinter().print_line
    if failure_count := load_swarm(
        skep_api, parsed.load_swarm, print_line, rerun_jobs=parsed.rerun_jobs
    ):
        print_line(f"{failure_count} could not be created. Run the command again for the rest.")
        return 1
    print_line("Done.")
    return 0


COMMAND = Command(
    description="Transfer images, networks, volumes and containers, or a swarm's objects, from "
    "a Docker daemon on this machine. The command shows its plan, and asks before "
    "it executes it.",
    examples=("skep migrate --dry-run", "skep migrate --only images,volumes"),
    add_arguments=_add_arguments,
    run=run,
    has_connection_flags=False,
)
