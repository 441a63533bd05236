"""Give the user a Docker context that reaches a machine's daemon without sudo."""

from __future__ import annotations

import argparse
import os
from contextlib import closing
from typing import Final

from msgspec.structs import replace

from skep.api.errors import SkepError, Unavailable
from skep.client.connection.api_client import ApiClient
from skep.client.docker_config import (
    DEFAULT_CONTEXT,
    get_config_dir,
    list_context_names,
    read_config,
    read_context,
)
from skep.client.login.contexts import LoginContext
from skep.client.machines.core.record import FILE_SIGNATURE
from skep.client.machines.locate import fetch_swarm_info
from skep.client.machines.machine import Machine
from skep.client.machines.record import update_record
from skep.client.machines.setup.core.context import ContextPlan, plan_context
from skep.client.machines.setup.core.hosts import Host
from skep.client.machines.setup.core.steps import (
    DOCKER_RELAY_FILE,
    needs_docker_group,
    needs_docker_relay,
)
from skep.client.output.terminal import print_warning

# It comes first in the PATH, so it must give way to a real command that is installed later.
DOCKER_RELAY: Final = f"""\
#!/bin/sh
# {FILE_SIGNATURE}: over ssh, Docker's client runs `docker system dial-stdio`.
for real in /usr/bin/docker /snap/bin/docker; do
    [ -x $real ] && exec $real "$@"
done
case "$*" in
"system dial-stdio" | --host[=\\ ]unix:///run/skep.sock" system dial-stdio")
    exec /usr/bin/skep --host unix:///run/skep.sock dial-stdio ;;
esac
echo "docker: not installed. Use skep here, or docker on another computer." >&2
echo 'See "Run docker" in docs/reference/machines.md.' >&2
exit 127
"""


def prepare_context(args: argparse.Namespace, machine: Machine, hostname: str) -> ContextPlan:
    """Choose the context, and change nothing. Errors: SkepError."""
    config_dir = get_config_dir(args)
    return plan_context(
        str(machine.destination.endpoint),
        hostname,
        wanted_name=args.context or "",
        existing={name: _read_address(args, name) for name in list_context_names(config_dir)},
        current=read_config(config_dir).current_context or DEFAULT_CONTEXT,
        variables=os.environ,
        should_switch=not args.no_switch,
    )


def _read_address(args: argparse.Namespace, name: str) -> str:
    try:
        return read_context(get_config_dir(args), name)[0].Host
    except SkepError:  # the default context, or one without a daemon: its name is still taken
        return ""


def grant_access(machine: Machine, host: Host) -> None:
    """Let the user who logs in reach the daemon, with `skep` and with `docker`."""
    if needs_docker_group(host):
        user = host.login.user
        update_record(machine, lambda old: replace(old, docker_group=_add(old.docker_group, user)))
        machine.run('gpasswd --add "$1" docker', user)
    if needs_docker_relay(host):
        update_record(machine, lambda old: replace(old, files=_add(old.files, DOCKER_RELAY_FILE)))
        machine.write_file(DOCKER_RELAY_FILE, DOCKER_RELAY.encode(), 0o755)


def _add(names: tuple[str, ...], name: str) -> tuple[str, ...]:
    return names if name in names else (*names, name)


def write_context(args: argparse.Namespace, plan: ContextPlan) -> None:
    """Create the context, and select it if the plan says so."""
    context = LoginContext(get_config_dir(args), plan.name)
    if plan.is_new:
        context.write_address(plan.address, "Skep cluster")
    if plan.replaces:
        context.make_current()


def check_context(machine: Machine, node_id: str) -> None:
    """Connect as the user's next command will. Errors: Unavailable."""
    try:
        with closing(ApiClient(machine.destination.endpoint)) as api:
            if fetch_swarm_info(api).NodeID != node_id:
                raise Unavailable("another daemon answers")
    except SkepError as error:
        raise Unavailable(
            f"the cluster runs, but its context does not work: {error.message}. If ssh shares an "
            f"older connection, which lacks the group docker, end it with `ssh -O exit "
            f"{machine.destination}`"
        ) from error
    if machine.login.has_noisy_profile:
        print_warning(
            f"the shell of {machine.destination} prints text when ssh runs a command. `skep` skips "
            "it, but `docker` fails: make ~/.bashrc silent for shells that are not interactive"
        )
