"""Make a machine the first manager of a new cluster."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from skep.api.errors import Conflict, SkepError
from skep.api.labels.table.api_port import TLS
from skep.api.labels.table.wireguard import WIREGUARD
from skep.api.types.swarm import SwarmInitRequest, SwarmSpec
from skep.client.api_port.settings import open_tls_port, set_labels
from skep.client.api_port.summary import describe_login
from skep.client.docker_config import get_config_dir
from skep.client.login.contexts import LoginContext
from skep.client.machines.core.destination import NO_DOCKER_HINT, format_removal_command
from skep.client.machines.firewall import add_rules
from skep.client.machines.locate import fetch_membership
from skep.client.machines.machine import Machine
from skep.client.machines.packages.files import Package
from skep.client.machines.packages.finder import PackageFinder, get_platform
from skep.client.machines.plan import print_step
from skep.client.machines.setup.consent import agree_on_plan, raise_problems
from skep.client.machines.setup.context import (
    check_context,
    grant_access,
    prepare_context,
    write_context,
)
from skep.client.machines.setup.core import steps
from skep.client.machines.setup.core.addresses import (
    build_address_flags,
    choose_first_address,
    explain_address,
)
from skep.client.machines.setup.core.checks import find_problems, find_warnings
from skep.client.machines.setup.core.context import ContextPlan
from skep.client.machines.setup.core.hosts import NEW_CLUSTER, Cluster, Host, has_ssh_label
from skep.client.machines.setup.core.plan import plan_first_node
from skep.client.machines.setup.install import install_skep, set_joining
from skep.client.machines.setup.nodes import update_node, wait_for_node
from skep.client.machines.setup.survey import survey_cluster, survey_host
from skep.client.output.terminal import print_lines, print_warning, print_warnings
from skep.process.version import installed_version

_INIT_TIMEOUT_S: Final = 900.0


def init_cluster(
    args: argparse.Namespace, machine: Machine, finder: PackageFinder, labels: Mapping[str, str]
) -> None:
    """Check the machine, plan, ask, and create the cluster with these labels, or finish it."""
    host = survey_host(machine, args.advertise_addr)
    context = prepare_context(args, machine, host.facts.hostname)
    if host.is_in_swarm:
        cluster, package = _read_own_cluster(machine, host), None
        labels = _list_changed_labels(cluster, labels)
        cluster = replace(cluster, labels={**cluster.labels, **labels})
    else:
        cluster, package = _check_machine(args, machine, host, finder, labels)
    ip = choose_first_address(host, has_wireguard=cluster.has_wireguard)
    other_steps = {
        host.name: [
            *steps.describe_installation(cluster, host, str(package)),
            *_describe_cluster(cluster, host, ip, labels),
            *steps.describe_access(host),
        ],
        "this computer": list(context.describe()),
    }
    print_warnings(find_warnings(cluster, host))
    if not args.dry_run and (context.is_new or context.replaces):
        LoginContext(get_config_dir(args), context.name).check_writable()
    agreed = agree_on_plan(
        args, lambda _: plan_first_node(cluster, host, ip), lambda _: other_steps
    )
    if agreed is None:
        return
    plan, may_open = agreed

    is_new = not host.is_in_swarm or host.record.joining == NEW_CLUSTER
    try:
        if is_new:
            set_joining(machine, NEW_CLUSTER)
        install_skep(machine, cluster, host, package)
        if may_open and plan.rules:
            add_rules(machine, plan.rules[host.name])
        node_id = _create_swarm(args, machine, host, ip, labels)
        if is_new:
            update_node(machine.api, node_id, host.name)
        grant_access(machine, host)
        wait_for_node(machine.api, cluster, machine, node_id, args.timeout)
        if TLS.read(labels) or args.tls:
            status = open_tls_port(machine.api, node_id, machine.login.dialled_ips)
            print_lines(describe_login(status))
        check_context(machine, node_id)
        write_context(args, context)
        if is_new:
            set_joining(machine, "")
    except SkepError as error:
        raise SkepError(f"{error.message}\nRepeat this command to continue.") from error
    print_lines(_summarize(args, host, context, is_new=is_new))


def _check_machine(
    args: argparse.Namespace,
    machine: Machine,
    host: Host,
    finder: PackageFinder,
    labels: Mapping[str, str],
) -> tuple[Cluster, Package | None]:
    cluster = Cluster(version=host.facts.skep_version, labels=labels)
    # Finding the package may mean a build, so all that does not depend on it is checked first.
    raise_problems(find_problems(cluster, [host]))
    package = None
    if args.package or steps.needs_package(host):
        package = finder.find_newest(machine, get_platform(host.facts))
    cluster = replace(
        cluster, version=package.info.build.version if package else installed_version()
    )
    raise_problems(find_problems(cluster, [host]))
    return cluster, package if steps.needs_package(host) else None


def _read_own_cluster(machine: Machine, host: Host) -> Cluster:
    """Return the cluster of a machine that these commands have made a manager."""
    if host.record.joining == NEW_CLUSTER and not host.swarm.ControlAvailable:
        raise Conflict(
            f"{host.name} has not finished creating its cluster ({host.swarm.LocalNodeState}): "
            "repeat this command in a minute, or see `journalctl -u skep` there"
        )
    if host.swarm.ControlAvailable:
        cluster = survey_cluster(machine.api)
        node = cluster.find_node(host)
        if host.record.joining == NEW_CLUSTER or (node is not None and has_ssh_label(node)):
            return cluster
        advice = (
            "To use that swarm from here: docker context create NAME --docker "
            f"host={machine.destination.endpoint}"
        )
    else:
        advice = (
            f"To end that and stop its tasks, run `{format_removal_command(host.name)}` on this "
            "computer, with that cluster's context. If the cluster is gone, run `docker -H "
            f"unix:///run/skep.sock swarm leave --force` on the machine; {NO_DOCKER_HINT}"
        )
    raise Conflict(f"nothing was changed: {host.name} is already a node of a swarm. {advice}")


def _list_changed_labels(cluster: Cluster, labels: Mapping[str, str]) -> dict[str, str]:
    """Return the labels that an existing cluster lacks, except the switch of WireGuard."""
    if WIREGUARD.read(labels) != cluster.has_wireguard:
        state, verb = ("on", "disable") if cluster.has_wireguard else ("off", "enable")
        print_warning(f"WireGuard stays {state} in this cluster: see `skep wireguard {verb}`")
    return {
        key: value
        for key, value in labels.items()
        if key != WIREGUARD.name and cluster.labels.get(key) != value
    }


def _describe_cluster(
    cluster: Cluster, host: Host, ip: str, labels: Mapping[str, str]
) -> Iterator[str]:
    if not host.is_in_swarm:
        encryption = "with" if cluster.has_wireguard else "WITHOUT"
        yield f"create a cluster at {explain_address(host, ip)}, {encryption} WireGuard"
    elif host.record.joining == NEW_CLUSTER:
        yield "finish the setup that was interrupted"
    if keys := [key for key in labels if key != WIREGUARD.name]:
        yield f"set the cluster's labels {', '.join(keys)}"


def _create_swarm(
    args: argparse.Namespace, machine: Machine, host: Host, ip: str, labels: Mapping[str, str]
) -> str:
    """Create the swarm, or add the labels to the one that exists; return the node's id."""
    if host.is_in_swarm:
        set_labels(machine.api, labels)
        return host.swarm.NodeID
    print_step(host.name, "creating the cluster")
    advertise, listen = build_address_flags(host, ip)
    request = SwarmInitRequest(
        ListenAddr=listen,
        AdvertiseAddr=advertise,
        Spec=SwarmSpec(Labels=dict(labels)),
        DefaultAddrPool=args.default_addr_pool,
    )
    machine.api.call("POST", "/swarm/init", body=request, timeout_s=_INIT_TIMEOUT_S)
    return fetch_membership(machine).NodeID


def _summarize(
    args: argparse.Namespace, host: Host, context: ContextPlan, *, is_new: bool
) -> Iterator[str]:
    yield f"{host.facts.hostname} {'is now' if is_new else 'is already'} a manager of the cluster."
    flag = f" --context {context.name}" if args.no_switch else ""
    if not args.no_switch:
        yield f'The current context is "{context.name}", for skep and docker.'
    if context.replaces not in ("", "default"):
        yield f"To return to the former one: docker context use {context.replaces}"
    if is_new:
        yield f"To add machines: skep{flag} node add USER@HOST USER@HOST"
