"""Install Skep and WireGuard's programs on a machine, and record what is new."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from skep.api.errors import SkepError, Unavailable
from skep.client.machines.apt import install_from_distribution, list_packages
from skep.client.machines.core.record import Record
from skep.client.machines.machine import Machine, ScriptFailed
from skep.client.machines.packages.files import Package
from skep.client.machines.packages.install import install_package
from skep.client.machines.plan import print_step
from skep.client.machines.record import update_record
from skep.client.machines.setup.core.hosts import Cluster, Host
from skep.client.machines.setup.core.steps import list_extra_packages

_START_TIMEOUT_S: Final = 300.0
_START_SERVICE: Final = """
systemctl enable -q --now skep.service && exit
journalctl -q --no-pager -o cat -n 10 -u skep.service >&2
echo "Skep's service does not start" >&2
exit 1
"""


def install_skep(machine: Machine, cluster: Cluster, host: Host, package: Package | None) -> None:
    """Install what a machine lacks, and wait for its daemon. It can be repeated."""
    extras = list_extra_packages(cluster, host.facts)
    if package is not None or extras:
        print_step(host.name, "installing packages")
        before = host.record.former_packages or tuple(sorted(list_packages(machine)))
        update_record(machine, lambda old: replace(old, former_packages=before))
        if package is not None and not machine.run("getent group docker", check=False).stdout:
            update_record(machine, lambda old: replace(old, has_new_group=True))
        try:
            if package is None:
                install_from_distribution(machine, extras)
            else:
                install_package(machine, package, extras)
        except SkepError as error:
            if not isinstance(error, Unavailable):  # otherwise apt may still be running
                with suppress(SkepError):
                    _record_new_packages(machine)
            if isinstance(error, ScriptFailed):
                raise SkepError(f"the installation failed on {error.message}") from error
            raise
    if package is not None or extras or host.record.former_packages:
        _record_new_packages(machine)
    if not host.is_in_swarm:
        machine.run(_START_SERVICE, timeout_s=_START_TIMEOUT_S)


def _record_new_packages(machine: Machine) -> None:
    present = list_packages(machine)

    def change(old: Record) -> Record:
        added = present - set(old.former_packages or present)
        return replace(old, packages=tuple(sorted({*old.packages, *added})), former_packages=())

    update_record(machine, change)


def set_joining(machine: Machine, cluster_id: str) -> None:
    """Record the cluster that a machine is being added to; "" once that has ended."""
    update_record(machine, lambda old: replace(old, joining=cluster_id, was_activated=False))
