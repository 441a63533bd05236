"""The table of all commands, from which help and completion are generated.

A command's module is imported only when the command is used, which keeps startup fast, and lets
`skep` run on systems that cannot import the server packages (`agent`, `engine` and `manager`).
"""

from __future__ import annotations

import importlib
import os
import re
import sys
from collections.abc import Mapping, Sequence, Set
from types import ModuleType

from msgspec import Struct

from skep.api.errors import Unsupported
from skep.client.command import Command


class Entry(Struct, frozen=True):
    """A command, or a group of commands."""

    name: str
    """The words after `skep`, such as `rollout ls`."""
    target: str
    """`MODULE:NAME` of the Command; "" for a group."""
    summary: str

    @property
    def needs_linux(self) -> bool:
        """Whether the command imports server code, which runs only on Linux."""
        return not self.target.startswith("skep.client.") and bool(self.target)


DAILY_SECTION = "In the folder of a compose file"
# fmt: off
# ruff: noqa: E501 - one line for each command
SECTIONS: Mapping[str, Sequence[Entry]] = {
    DAILY_SECTION: (
        Entry("init", "skep.client.commands.init:INIT", "propose databases' recipes, backups and a host name"),
        Entry("plan", "skep.client.commands.project.deploy:PLAN", "show what a deploy would change"),
        Entry("deploy", "skep.client.commands.project.deploy:DEPLOY", "build and deploy the project, and roll back if it fails"),
        Entry("status", "skep.client.commands.project.status:STATUS", "show the release, problems and changes in progress"),
        Entry("ps", "skep.client.commands.project.tasks:PS", "list the tasks on all nodes"),
        Entry("logs", "skep.client.commands.project.tasks:LOGS", "show the logs of services"),
        Entry("exec", "skep.client.commands.services.exec:EXEC", "run a command in a running task or container"),
        Entry("run", "skep.client.commands.services.run:RUN", "run a command in a one-off task, or start a job now"),
        Entry("promote", "skep.client.commands.project.rollouts:PROMOTE", "advance the canaries to their next steps"),
        Entry("rollback", "skep.client.commands.project.rollback:ROLLBACK", "undo the deploy in progress, or the last release"),
    ),
    "Deploy": (
        Entry("stack", "", "plan, deploy, inspect, roll back and remove whole stacks"),
        Entry("stack plan", "skep.client.commands.stacks.deploy:PLAN", "show what a deploy would change"),
        Entry("stack deploy", "skep.client.commands.stacks.deploy:DEPLOY", "deploy a stack, wait for it, and roll it back if it fails"),
        Entry("stack rollback", "skep.client.commands.stacks.deploy:ROLLBACK", "return to an earlier revision, or undo the deploy in progress"),
        Entry("stack ls", "skep.client.commands.stacks.show:LS", "list the stacks"),
        Entry("stack status", "skep.client.commands.stacks.show:STATUS", "show the state of a deploy, or wait for its result"),
        Entry("stack services", "skep.client.commands.listings:STACK_SERVICES", "list a stack's services"),
        Entry("stack ps", "skep.client.commands.listings:STACK_PS", "list a stack's tasks"),
        Entry("stack logs", "skep.client.commands.stacks.logs:LOGS", "show the logs of a stack's services chronologically"),
        Entry("stack history", "skep.client.commands.stacks.show:HISTORY", "show a stack's revisions, and who deployed them"),
        Entry("stack rm", "skep.client.commands.stacks.rm:RM", "remove stacks, and wait until their tasks have stopped"),
        Entry("stack config", "skep.client.commands.stacks.files:CONFIG", "check compose files, and print their specs"),
        Entry("stack schema", "skep.client.commands.stacks.files:SCHEMA", "print a JSON Schema of Skep's labels, for editors"),

        Entry("rollout", "", "control canaries and blue-green rollouts"),
        Entry("rollout ls", "skep.client.commands.rollouts.control:LS", "list the rollouts in progress"),
        Entry("rollout status", "skep.client.commands.rollouts.control:STATUS", "show the state of a rollout, or wait for its result"),
        Entry("rollout history", "skep.client.commands.rollouts.control:HISTORY", "show a service's revisions and past rollouts"),
        Entry("rollout promote", "skep.client.commands.rollouts.control:PROMOTE", "advance to the next step"),
        Entry("rollout promote-full", "skep.client.commands.rollouts.control:PROMOTE_FULL", "skip to the last step"),
        Entry("rollout complete", "skep.client.commands.rollouts.control:COMPLETE", "stop the old tasks now, instead of keeping them for a rollback"),
        Entry("rollout pause", "skep.client.commands.rollouts.control:PAUSE", "pause at this step"),
        Entry("rollout resume", "skep.client.commands.rollouts.control:RESUME", "continue after a pause"),
        Entry("rollout abort", "skep.client.commands.rollouts.control:ABORT", "return all traffic to the old tasks, and stop the new ones"),
        Entry("rollout retry", "skep.client.commands.rollouts.control:RETRY", "repeat an aborted rollout from the first step"),

        Entry("service", "", "list, scale and roll back services, and show their tasks and logs"),
        Entry("service ls", "skep.client.commands.listings:SERVICE_LS", "list the services"),
        Entry("service ps", "skep.client.commands.listings:SERVICE_PS", "list the tasks of services"),
        Entry("service logs", "skep.client.commands.services.logs:LOGS", "show the logs of a service or a task"),
        Entry("service scale", "skep.client.commands.services.scale:SCALE", "set the number of tasks, and wait until they run"),
        Entry("service history", "skep.client.commands.services.revisions:HISTORY", "show the service's revisions, and who requested them"),
        Entry("service schedules", "skep.client.commands.services.revisions:SCHEDULES", "list the scheduled jobs, with their next runs"),
        Entry("service rollback", "skep.client.commands.services.revisions:ROLLBACK", "roll back to an earlier revision"),

        Entry("autoscale", "", "show the load and the decisions of autoscaled services"),
        Entry("autoscale ls", "skep.client.commands.services.autoscale:LS", "list the autoscaled services"),
        Entry("autoscale status", "skep.client.commands.services.autoscale:STATUS", "show a service's metrics and last decisions"),

        Entry("secret", "", "create, list, rotate and roll back secrets"),
        Entry("secret ls", "skep.client.commands.secrets.contents:SECRET_LS", "list the secrets"),
        Entry("secret create", "skep.client.commands.secrets.contents:SECRET_CREATE", "create a secret from a file or the standard input"),
        Entry("secret rm", "skep.client.commands.secrets.contents:SECRET_RM", "remove secrets"),
        Entry("secret rotate", "skep.client.commands.secrets.rotate:SECRET", "create a new version, and update the services that use it"),
        Entry("secret rollback", "skep.client.commands.secrets.rotate:SECRET_ROLLBACK", "return to an earlier version, and update the services"),
        Entry("secret revoke", "skep.client.commands.secrets.revoke:REVOKE", "erase a leaked version, and refuse its value"),
        Entry("secret history", "skep.client.commands.secrets.versions:SECRET_HISTORY", "show the versions, and who made them"),
        Entry("secret usage", "skep.client.commands.secrets.versions:SECRET_USAGE", "show which task runs with which version"),
        Entry("secret seal", "skep.client.commands.secrets.seal:SEAL", "encrypt a value into a file that you can commit to Git"),
        Entry("secret reseal", "skep.client.commands.secrets.seal:RESEAL", "encrypt a project's sealed files with the newest key"),
        Entry("secret keys", "skep.client.commands.secrets.sealing_keys:KEYS", "list the sealing keys"),
        Entry("secret rotate-key", "skep.client.commands.secrets.sealing_keys:ROTATE_KEY", "seal with a new key from now on"),
        Entry("secret retire-key", "skep.client.commands.secrets.sealing_keys:RETIRE_KEY", "erase an old sealing key"),
        Entry("config", "", "create, list, rotate and roll back configs"),
        Entry("config ls", "skep.client.commands.secrets.contents:CONFIG_LS", "list the configs"),
        Entry("config create", "skep.client.commands.secrets.contents:CONFIG_CREATE", "create a config from a file or the standard input"),
        Entry("config rm", "skep.client.commands.secrets.contents:CONFIG_RM", "remove configs"),
        Entry("config rotate", "skep.client.commands.secrets.rotate:CONFIG", "create a new version, and update the services that use it"),
        Entry("config rollback", "skep.client.commands.secrets.rotate:CONFIG_ROLLBACK", "return to an earlier version, and update the services"),
        Entry("config history", "skep.client.commands.secrets.versions:CONFIG_HISTORY", "show the versions, and who made them"),
        Entry("config usage", "skep.client.commands.secrets.versions:CONFIG_USAGE", "show which task runs with which version"),
    ),
    "Observe and debug": (
        Entry("dashboard", "skep.client.commands.monitoring.dashboard:DASHBOARD", "open the dashboard in a browser"),
        Entry("events", "skep.client.commands.monitoring.events:EVENTS", "print the events of objects, tasks and containers on all nodes"),
        Entry("audit", "skep.client.commands.access.audit:AUDIT", "search the audit log of changes, execs, reads and denials"),
        Entry("top", "skep.client.commands.monitoring.top:TOP", "show the resource usage and HTTP traffic of nodes, services and tasks"),

        Entry("gateway", "", "show HTTP routes, their certificates and their requests"),
        Entry("gateway logs", "skep.client.commands.gateway.logs:LOGS", "show the requests of all nodes, and why they were refused"),
        Entry("gateway status", "skep.client.commands.gateway.status:STATUS", "show routes, certificates and problems"),

        Entry("port-forward", "skep.client.commands.services.port_forward:PORT_FORWARD", "forward local ports to a task on any node"),

        Entry("doctor", "skep.client.commands.monitoring.doctor:DOCTOR", "diagnose a node, or write an archive for a bug report"),

        Entry("network", "", "diagnose overlay networks"),
        Entry("network doctor", "skep.client.commands.monitoring.doctor:NETWORK_DOCTOR", "compare a node's overlay networks with the managers' state"),
    ),
    "Share the swarm": (
        Entry("login", "skep.client.commands.access.login:LOGIN", "log in to a cluster, and write a Docker context"),
        Entry("logout", "skep.client.commands.access.login:LOGOUT", "revoke a login, and remove its context"),

        Entry("user", "", "manage the users who log in"),
        Entry("user create", "skep.client.commands.access.user:CREATE", "create a user"),
        Entry("user ls", "skep.client.commands.access.user:LS", "list the users"),
        Entry("user update", "skep.client.commands.access.user:UPDATE", "change a user's groups"),
        Entry("user revoke", "skep.client.commands.access.user:REVOKE", "revoke all tokens and certificates of users"),
        Entry("user rm", "skep.client.commands.access.user:RM", "remove users, with their credentials and grants"),

        Entry("token", "", "manage tokens, and the certificates of logins"),
        Entry("token create", "skep.client.commands.access.token:CREATE", "create a token that expires"),
        Entry("token ls", "skep.client.commands.access.token:LS", "list the valid tokens and certificates"),
        Entry("token rm", "skep.client.commands.access.token:RM", "revoke tokens or certificates"),

        Entry("auth", "", "show your identity and permissions"),
        Entry("auth whoami", "skep.client.commands.access.auth:WHOAMI", "show your name, groups and grants"),
        Entry("auth can-i", "skep.client.commands.access.auth:CAN_I", "check whether you have a permission"),
        Entry("access", "", "set the policy of scopes, roles and grants"),
        Entry("access apply", "skep.client.commands.access.policy:APPLY", "set the access policy from a file"),
        Entry("access show", "skep.client.commands.access.policy:SHOW", "show the access policy"),
        Entry("access rm", "skep.client.commands.access.policy:RM", "turn access control off"),
        Entry("scope", "", "show the resource limits of your stacks"),
        Entry("scope ls", "skep.client.commands.access.policy:SCOPE_LS", "list your scopes, with their limits and usage"),
        Entry("grant", "", "give users and groups a role in a scope"),
        Entry("grant add", "skep.client.commands.access.policy:GRANT_ADD", "add a grant"),
        Entry("grant ls", "skep.client.commands.access.policy:GRANT_LS", "list the grants"),
        Entry("grant rm", "skep.client.commands.access.policy:GRANT_RM", "remove a grant"),
    ),
    "Maintain the swarm": (
        Entry("node", "", "add and list nodes, and take them out of service"),
        Entry("node ls", "skep.client.commands.listings:NODE_LS", "list the nodes"),
        Entry("node add", "skep.client.commands.cluster.machine_setup:ADD", "install Skep on machines over ssh, and join them"),
        Entry("node drain", "skep.client.commands.nodes.drain:DRAIN", "move all tasks off nodes, and wait for them"),
        Entry("node activate", "skep.client.commands.nodes.drain:ACTIVATE", "make nodes schedulable again"),
        Entry("node rm", "skep.client.commands.nodes.rm:RM", "remove nodes for good, and leave their machines clean"),
        Entry("node recover", "skep.client.commands.nodes.recover:RECOVER", "restore the volumes of a lost node on other nodes"),

        Entry("volume", "", "list, move, back up and restore the volumes of all nodes"),
        Entry("volume ls", "skep.client.commands.volumes.listing:LS", "list the volumes with their sizes, copies and backups"),
        Entry("volume rm", "skep.client.commands.volumes.rm:RM", "delete volumes on any node, with their copies"),
        Entry("volume prune", "skep.client.commands.volumes.listing:PRUNE", "delete the copies that moves and restores have kept"),
        Entry("volume move", "skep.client.commands.volumes.move:MOVE", "move volumes and their services to another node"),
        Entry("volume backup", "skep.client.commands.volumes.backup:BACKUP", "back up volumes now"),
        Entry("volume trial", "skep.client.commands.volumes.backup:TRIAL", "verify a backup by running its service on a restored copy"),
        Entry("volume check", "skep.client.commands.volumes.backup:CHECK", "check backup repositories, and read their data back"),
        Entry("volume backups", "skep.client.commands.volumes.restore:BACKUPS", "list the snapshots of volumes"),
        Entry("volume restore", "skep.client.commands.volumes.restore:RESTORE", "restore a volume from a snapshot or a kept copy"),
        Entry("volume forget", "skep.client.commands.volumes.snapshots:FORGET", "delete the snapshots of a removed stack or volume"),
        Entry("volume hand-over", "skep.client.commands.volumes.snapshots:HAND_OVER", "give snapshots to another scope"),
        Entry("volume operations", "skep.client.commands.volumes.operations:OPERATIONS", "list the moves, backups and restores"),
        Entry("volume cancel", "skep.client.commands.volumes.operations:CANCEL", "cancel a move, a backup or a restore"),
        Entry("volume homes", "skep.client.commands.volumes.homes:LS", "list the nodes that volumes and folders are pinned to"),
        Entry("volume adopt", "skep.client.commands.volumes.homes:ADOPT", "pin a service to the volume that has its data"),
        Entry("volume set-home", "skep.client.commands.volumes.homes:SET_HOME", "pin a volume to another node, and copy nothing"),
        Entry("volume release", "skep.client.commands.volumes.homes:RELEASE", "let tasks start without their data"),

        Entry("claim", "", "aliases of four `skep volume` commands"),
        Entry("claim ls", "skep.client.commands.volumes.homes:LS", "alias of `skep volume homes`"),
        Entry("claim adopt", "skep.client.commands.volumes.homes:ADOPT", "alias of `skep volume adopt`"),
        Entry("claim move", "skep.client.commands.volumes.homes:SET_HOME", "alias of `skep volume set-home`"),
        Entry("claim release", "skep.client.commands.volumes.homes:RELEASE", "alias of `skep volume release`"),

        Entry("image", "", "list the images of all nodes, and remove unneeded ones"),
        Entry("image ls", "skep.client.commands.image:LS", "list the images with their nodes, and what needs them"),
        Entry("image prune", "skep.client.commands.image:PRUNE", "remove the images that the swarm has fetched and no longer needs"),

        Entry("kept-logs", "", "list and delete the logs of ended tasks on all nodes"),
        Entry("kept-logs ls", "skep.client.commands.services.kept_logs:LS", "list the logs of ended tasks, with their exit codes"),
        Entry("kept-logs rm", "skep.client.commands.services.kept_logs:RM", "delete the logs of ended tasks"),

        Entry("identity", "", "manage the keys that sign the tokens for Vault and cloud providers"),
        Entry("identity keys", "skep.client.commands.access.identity:KEYS", "list the public keys, or print them as PEM or JWKS"),
        Entry("identity rotate", "skep.client.commands.access.identity:ROTATE", "publish the next signing key"),

        Entry("wireguard", "", "encrypt the traffic between nodes"),
        Entry("wireguard status", "skep.client.commands.cluster.wireguard:STATUS", "show whether it is encrypted, and how nodes reach each other"),
        Entry("wireguard enable", "skep.client.commands.cluster.wireguard:ENABLE", "move the traffic into WireGuard"),
        Entry("wireguard disable", "skep.client.commands.cluster.wireguard:DISABLE", "send the traffic in the clear again"),
        Entry("wireguard rotate", "skep.client.commands.cluster.wireguard:ROTATE", "replace the nodes' keys"),

        Entry("trust", "", "allow only signed images to run"),
        Entry("trust apply", "skep.client.commands.access.trust:APPLY", "set the trust policy from a file"),
        Entry("trust show", "skep.client.commands.access.trust:SHOW", "show the rules of the trust policy"),
        Entry("trust verify", "skep.client.commands.access.trust:VERIFY", "verify an image, and explain the verdict"),
        Entry("trust rm", "skep.client.commands.access.trust:RM", "remove the trust policy"),

        Entry("compatibility", "", "keep an earlier release's behaviour, or opt in to a newer one"),
        Entry("compatibility show", "skep.client.commands.cluster.settings:COMPATIBILITY_SHOW", "show the compatibility level, and what a newer one changes"),
        Entry("compatibility set", "skep.client.commands.cluster.settings:COMPATIBILITY_SET", "set the compatibility level"),

        Entry("cluster", "", "create a cluster, show its managers, and back up their state"),
        Entry("cluster init", "skep.client.commands.cluster.machine_setup:INIT", "install Skep on a machine over ssh, and create a cluster"),
        Entry("cluster status", "skep.client.commands.cluster.settings:STATUS", "show the managers' Raft roles and replication progress"),
        Entry("cluster label", "skep.client.commands.cluster.settings:LABEL", "set labels of the cluster, such as skep.rebalance=auto"),
        Entry("cluster tls", "skep.client.commands.cluster.tls:COMMAND", "open the API's TLS port, with certificates from the cluster"),
        Entry("cluster tls-ca", "skep.client.commands.cluster.tls:CA", "print the CA of that port"),
        Entry("cluster update", "skep.client.commands.cluster.settings:UPDATE", "set the managers' election time-out and heartbeat interval"),
        Entry("cluster upgrade", "skep.client.commands.cluster.upgrade:UPGRADE", "upgrade all nodes through ssh, one at a time"),
        Entry("cluster backup", "skep.client.commands.cluster.backup:BACKUP", "write the cluster to a file or a repository"),
        Entry("cluster verify", "agent.cli.verify_command:COMMAND", "verify a backup by reading all of it"),
        Entry("cluster restore", "skep.client.commands.cluster.backup:RESTORE", "create a cluster from a backup"),
        Entry("backup", "skep.client.commands.cluster.backup:BACKUP", "short for `skep cluster backup`"),
    ),
    "Run a node (Linux)": (
        Entry("daemon", "agent.cli.daemon_command:COMMAND", "run a node: the engine and its API"),
        Entry("manager", "agent.cli.manager_command:COMMAND", "run a standalone manager, without an engine"),
        Entry("check", "agent.cli.check_command:COMMAND", "check this system for Skep's requirements"),
        Entry("install", "agent.cli.install_command:COMMAND", "set up the systemd service, or replace Docker's"),
        Entry("rootless", "", "manage a daemon that runs without root"),
        Entry("rootless install", "agent.cli.rootless_command:INSTALL", "set up and start the systemd user unit"),
        Entry("rootless uninstall", "agent.cli.rootless_command:UNINSTALL", "stop and remove the systemd user unit"),
        Entry("rootless reset", "agent.cli.rootless_command:RESET", "delete all data of the rootless daemon"),
        Entry("migrate", "agent.cli.migrate_command:COMMAND", "transfer everything from a Docker daemon"),
        Entry("upgrade", "agent.cli.upgrade_command:COMMAND", "check whether this node is ready for an upgrade"),
    ),
    "Other": (
        Entry("completion", "skep.client.commands.completion:COMPLETION", "print a completion script for bash, zsh or fish"),
        Entry("dial-stdio", "skep.client.commands.dial_stdio:DIAL_STDIO", "connect standard input and output to the daemon, for ssh"),
        Entry("version", "skep.client.commands.version:VERSION", "show the version"),
        Entry("help", "skep.client.help:HELP", "show the help of a command, or of the labels"),
    ),
}
# fmt: on
ENTRIES: Mapping[str, Entry] = {
    entry.name: entry for entries in SECTIONS.values() for entry in entries
}
# The API commands that existed in 0.2.0, which did not support Docker contexts.
V0_2_COMMANDS: Set[str] = {
    *(name for name in ENTRIES if name.startswith("rollout ")),
    *("service history", "service rollback"),
    *("secret rotate", "config rotate", "doctor", "network doctor", "backup"),
    *("cluster status", "cluster label", "cluster backup", "cluster restore"),
}
ROOT = Entry("", "", "run containers and swarms, and operate them from any machine")
_INSTALL_DIR = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))


def list_children(group: Entry) -> dict[str, Entry]:
    """Return a group's direct subcommands and subgroups, keyed by their last word."""
    return {
        name.rpartition(" ")[2]: entry
        for name, entry in ENTRIES.items()
        if name.rpartition(" ")[0] == group.name
    }


def load_command(entry: Entry) -> Command:
    """Import a command. Errors: Unsupported for a node's command where there is only a client."""
    module_name, _, attribute = entry.target.partition(":")
    if entry.needs_linux:
        module = import_node_module(module_name, "this command")
    else:
        module = importlib.import_module(module_name)
    command: Command = getattr(module, attribute)
    return command


def has_node_code() -> bool:
    """Return whether this installation can run a node. The wheel skep-client cannot."""
    node_file = os.path.join(_INSTALL_DIR, "agent", "cli", "daemon_command.py")
    return sys.platform == "linux" and os.path.isfile(node_file)


def import_node_module(name: str, feature: str) -> ModuleType:
    """Import the server module that `feature` needs. Errors: Unsupported."""
    if sys.platform != "linux":
        raise Unsupported(
            f"{feature} needs Linux: run it on a node. The commands that use the API work here; "
            "see `skep help`"
        )
    if not has_node_code():
        raise Unsupported(
            f"{feature} needs the whole of Skep, and skep-client has only the client: "
            "run it on a node, or install the wheel skep-engine instead"
        )
    _reject_mixed_wheels()
    # Put Skep first on sys.path: the user's project could shadow `agent`, `engine` or `manager`.
    if sys.path[0] != _INSTALL_DIR:
        sys.path.insert(0, _INSTALL_DIR)
    return importlib.import_module(name)


def _reject_mixed_wheels() -> None:
    """Refuse to run a node from two versions. Both wheels own skep/, and pip lets them mix."""
    pattern = re.compile(r"skep_(client|engine)-(.+)\.dist-info")
    matches = filter(None, map(pattern.fullmatch, os.listdir(_INSTALL_DIR)))
    versions = {match[1]: match[2] for match in matches}
    if len(set(versions.values())) > 1:
        raise Unsupported(
            f"skep-client {versions['client']} and skep-engine {versions['engine']} "
            "have overwritten each other's files: uninstall both, then install skep-engine, "
            "which includes the client"
        )
