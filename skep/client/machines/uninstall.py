"""Take a machine out of its swarm, and undo what its record lists. Each step can be repeated."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from skep.api.data_root import DEFAULT_DATA_ROOT
from skep.api.errors import Conflict
from skep.client.machines.apt import run_detached
from skep.client.machines.core.local_data import assess_data, list_running_containers
from skep.client.machines.core.record import Departure
from skep.client.machines.core.removal_state import MachineState, join_names
from skep.client.machines.firewall import remove_rules
from skep.client.machines.local_data import read_local_data
from skep.client.machines.machine import Machine
from skep.client.machines.package_install import CACHE_DIR
from skep.client.machines.record import update_record

_LEAVE_TIMEOUT_S: Final = 600.0
_DELETE_TIMEOUT_S: Final = 3600.0

_LEAVE_GROUP: Final = """
for user; do
    if id -nG "$user" 2>/dev/null | grep -qw docker; then gpasswd -d "$user" docker; fi
done
"""
# The package has created the group, unless Docker has.
_PURGE_SKEP: Final = f"""
if dpkg-query --show skep >/dev/null 2>&1; then wait_for_lock dpkg --purge skep; fi
rm -rf {CACHE_DIR}
rmdir /run/wireguard 2>/dev/null || true
if getent group docker | grep -q ':$' && ! command -v dockerd; then groupdel docker || true; fi
"""
# Of the arguments, purge those that nothing needs and that the user has not asked for since. Skep
# has asked apt for the programs that its package only suggests or recommends.
_PURGE_OTHERS: Final = r"""
ours=$(printf '%s\n' "$@")
select_ours() { sed 's/:.*//' | grep -xF "$ours" || true; }
simulate() { apt-get -s "$@" | awk '$1 == "Remv" || $1 == "Purg" { print $2 }'; }
named=$(apt-mark showmanual wireguard-tools wireguard-go docker-cli tini | select_ours)
[ -z "$named" ] || wait_for_lock apt-mark auto $named
unneeded=$(simulate autoremove -o APT::AutoRemove::RecommendsImportant=false \
    -o APT::AutoRemove::SuggestsImportant=false | select_ours)
if [ -n "$unneeded" ] && ! simulate purge $unneeded | sed 's/:.*//' | grep -qvxF "$ours"; then
    wait_for_lock apt-get purge -y -q --no-auto-remove -o Dpkg::Use-Pty=0 $unneeded
fi
"""
# The lock of `apt.py`, and the folders of its runs that have lost their connection.
_REMOVE_APT_FILES: Final = "rm -rf /run/skep-install.*"
_LIST_PACKAGES: Final = r"dpkg-query -W -f '${db:Status-Status} ${Package}\n'"
# The disk is checked once more, since the daemon's last answer may be old. `engine.db` goes last,
# as it marks the directory as Skep's. Prints the reason if the directory stays.
_DELETE_DATA: Final = r"""
root=$1 mode=$2
shift 2
[ -e "$root/engine.db" ] || { ls -A "$root" | grep -vx lost+found | head -1; exit 0; }
[ ! -L "$root" ] || { echo "the files of the directory that it links to"; exit 0; }
if grep -qF " $root/" /proc/mounts; then echo "a mounted file system"; exit 0; fi
if [ "$mode" = checked ]; then
    for path in "$root"/volumes/*/ "$root"/containers/*/ "$root"/[0-9]*.[0-9]*/; do
        [ -d "$path" ] || continue
        for name; do [ "$path" != "$root/volumes/$name/" ] || continue 2; done
        echo "$path"
        exit 0
    done
fi
find "$root" -mindepth 1 -maxdepth 1 ! -name engine.db ! -name lost+found \
    -exec rm -rf --one-file-system {} +
rm -f "$root/engine.db"
rmdir "$root" 2>/dev/null || true
"""
_LIST_REMAINS: Final = r"""
set +e
exec 2>/dev/null
for file in $(grep -lsz -e '^/run/skep/' -e '^/usr/lib/skep/' /proc/[0-9]*/cmdline); do
    pid=${file#/proc/}
    name=$(cat "${file%cmdline}comm") && echo "the process $name (${pid%/*})"
done
awk '$1 ~ /^skep/ { sub(":.*", "", $1); print "the interface " $1 }' /proc/net/dev
awk 'index($2, "/run/skep/") == 1 { print "the mount " $2 }' /proc/mounts
nft list tables | awk '$3 ~ /^skep(-|$)/ { print "the nftables table " $3 }'
exit 0
"""


def leave_swarm(machine: Machine, departure: Departure) -> None:
    """Record which data other nodes have, since nobody can be asked later, and leave."""
    update_record(machine, lambda record: replace(record, departure=departure))
    # The node is no manager any more, but may not have heard so yet.
    machine.api.call("POST", "/swarm/leave", query={"force": 1}, timeout_s=_LEAVE_TIMEOUT_S)


def clean_machine(
    machine: Machine, state: MachineState, departure: Departure, *, should_delete_data: bool
) -> list[str]:
    """Undo the record of a machine that has left; return a note on each thing that stays.

    Errors:  Conflict if a container runs, or if a process, interface, mount or table remains.
    """
    record = state.record
    data = state.data and read_local_data(machine)
    if data is not None:
        running = list_running_containers(data)
        if running and state.has_recorded_package and not should_delete_data:
            raise Conflict(f"{machine.destination} now runs {join_names(running)}: stop it first")
    departure = replace(assess_data(data, departure), has_left=True)
    update_record(machine, lambda old: replace(old, departure=departure))
    remove_rules(machine)
    machine.run(_LEAVE_GROUP, *record.docker_group)
    if state.has_recorded_package:
        machine.api.close()
        run_detached(machine, _PURGE_SKEP)
        if remains := machine.run(_LIST_REMAINS).stdout.splitlines():
            raise Conflict(
                f"{machine.destination} still has {join_names(remains)}: remove that, or reboot "
                "the machine"
            )
    machine.run('rm -f -- "$@"', *record.files)
    notes = _purge_other_packages(machine, state)
    machine.run(_REMOVE_APT_FILES)
    if not state.has_recorded_package:
        unique = f", with {join_names(departure.unique)}" if departure.unique else ""
        return [*notes, f"Skep stays installed{unique}: `skep node add` has not installed it"]
    return notes + _delete_data(machine, departure, is_forced=should_delete_data)


def _purge_other_packages(machine: Machine, state: MachineState) -> list[str]:
    record = state.record
    names = set(record.packages)
    if record.former_packages:  # an installation was interrupted
        names |= _list_packages(machine) - {*record.former_packages}
    if not (names := names - {"skep"}):
        return []
    run_detached(machine, _PURGE_OTHERS, *sorted(names))
    kept = sorted(names & _list_packages(machine))
    return [f"kept the packages that are still wanted: {join_names(kept)}"] if kept else []


def _list_packages(machine: Machine) -> set[str]:
    rows = map(str.split, machine.run(_LIST_PACKAGES).stdout.splitlines())
    return {name for status, name in rows if status not in ("not-installed", "config-files")}


def _delete_data(machine: Machine, departure: Departure, *, is_forced: bool) -> list[str]:
    root = departure.data_root
    if root != DEFAULT_DATA_ROOT:
        return [f"kept {root}, which the daemon's configuration named: delete it yourself"]
    if machine.run('rmdir "$1" 2>/dev/null || [ ! -e "$1" ]', root, check=False).exit_code == 0:
        return []
    if departure.unique and not is_forced:
        return [f"kept {root}, the only place of {join_names(departure.unique)}"]
    arguments = root, "forced" if is_forced else "checked", *departure.spare_volumes
    reason = machine.run(_DELETE_DATA, *arguments, timeout_s=_DELETE_TIMEOUT_S).stdout.strip()
    return [f"kept {root}, which has {reason}"] if reason else []
