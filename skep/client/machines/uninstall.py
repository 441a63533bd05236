"""Take a machine out of its swarm, and undo what its record lists. Each step can be repeated.

A file or package is deleted only if it is still as Skep left it, and nothing else uses it.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from skep.api.data_root import DEFAULT_DATA_ROOT, OWN_ENTRIES
from skep.api.errors import Conflict
from skep.client.core.names import join_names
from skep.client.machines.apt import list_packages, run_detached
from skep.client.machines.core.local_data import LocalData, assess_data, list_running_containers
from skep.client.machines.core.record import FILE_SIGNATURE, Departure, Record
from skep.client.machines.core.removal_state import MachineState
from skep.client.machines.core.removal_steps import describe_kept_root
from skep.client.machines.firewall import remove_rules
from skep.client.machines.local_data import list_state_backups, read_local_data
from skep.client.machines.machine import Machine
from skep.client.machines.packages.install import CACHE_DIR, PACKAGED_CONFIG
from skep.client.machines.record import update_record

_LEAVE_TIMEOUT_S: Final = 600.0
_DELETE_TIMEOUT_S: Final = 3600.0

_LEAVE_GROUP: Final = """
for user; do
    if id -nG "$user" 2>/dev/null | grep -qw docker; then gpasswd -d "$user" docker; fi
done
"""
_CONFIG_DIR: Final = "/etc/skep"
_LIST_USER_CONFIG: Final = r"""
[ -d "$1" ] || exit 0
if printf %s "$2" | cmp -s - "$1/daemon.json"; then own=daemon.json; else own=; fi
ls -A "$1/" | grep -vxF "$own" || true
"""
_REMOVE_SKEP: Final = f"""
if dpkg-query --show skep >/dev/null 2>&1; then wait_for_lock dpkg "$1" skep; fi
rm -rf {CACHE_DIR}
rmdir /run/wireguard 2>/dev/null || true
"""
_REMOVE_GROUP: Final = """
if getent group docker | grep -q ':$' && ! command -v dockerd; then groupdel docker || true; fi
"""
# Prints the files that stay.
_DELETE_FILES: Final = """
signature=$1
shift
for file; do
    if head -c 200 "$file" 2>/dev/null | grep -qF "$signature"; then rm -f "$file"; fi
    [ ! -e "$file" ] || echo "$file"
done
"""
# Of the arguments, purge those that no package needs or recommends, and that the user has neither
# asked for nor configured. Skep has asked apt for WireGuard's programs itself, so their mark does
# not tell. People rely on certificates and ssh without ever asking for them.
_PURGE_OTHERS: Final = r"""
ours=$(printf '%s\n' "$@")
select_ours() { sed 's/:.*//' | grep -xF "$ours" || true; }
simulate() { apt-get -s "$@" | awk '$1 == "Remv" || $1 == "Purg" { print $2 }'; }
if [ -z "$(ls -A /etc/wireguard 2>/dev/null)$(wg show interfaces 2>/dev/null)" ]; then
    named=$(apt-mark showmanual | grep -xE 'wireguard-(tools|go)' | select_ours)
    [ -z "$named" ] || wait_for_lock apt-mark auto $named
fi
kept='ca-certificates|openssh-client'
for name; do
    if dpkg-query -W -f '${Conffiles}\n' "$name" 2>/dev/null | awk 'NF == 2 { print $2 "  " $1 }' |
        md5sum -c 2>/dev/null | grep -q ': FAILED$'; then
        kept="$kept|$(echo "$name" | sed 's/[+.]/[&]/g')"
    fi
done
unneeded=$(simulate autoremove -o "APT::NeverAutoRemove::=^($kept)\$" \
    -o APT::AutoRemove::RecommendsImportant=true -o APT::AutoRemove::SuggestsImportant=false |
    select_ours)
if [ -n "$unneeded" ] && ! simulate purge $unneeded | sed 's/:.*//' | grep -qvxF "$ours"; then
    wait_for_lock apt-get purge -y -q --no-auto-remove -o Dpkg::Use-Pty=0 $unneeded
fi
"""
# The lock of `apt.py`, and the folders of its runs that have lost their connection.
_REMOVE_APT_FILES: Final = "rm -rf /run/skep-install.*"
# The disk is checked once more, since the daemon's last answer may be old. `engine.db` goes last,
# as it marks the directory as Skep's: beside the user's files, a later daemon needs an empty one.
# Prints the reasons if the directory stays.
_DELETE_DATA: Final = r"""
root=$1 mode=$2 own=$3
shift 3
[ -e "$root/engine.db" ] || { ls -A "$root" | grep -vx lost+found; exit 0; }
[ ! -L "$root" ] || { echo "the files of the directory that it links to"; exit 0; }
if grep -qF " $root/" /proc/mounts; then echo "a mounted file system"; exit 0; fi
foreign=$(ls -Aq "$root" | grep -vxF -e "$own" -e lost+found) || true
[ -z "$foreign" ] || printf '%s\n' "$foreign"
if [ "$mode" = checked ]; then
    [ -z "$foreign" ] || exit 0
    for path in "$root"/volumes/*/ "$root"/containers/*/; do
        [ -d "$path" ] || continue
        for name; do [ "$path" != "$root/volumes/$name/" ] || continue 2; done
        echo "$path"
        exit 0
    done
fi
for name in $own; do
    [ "$name" = engine.db ] || rm -rf --one-file-system "$root/$name"
done
[ -z "$foreign" ] || { : >"$root/engine.db"; exit 0; }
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


def leave_swarm(
    machine: Machine, data: LocalData, departure: Departure, *, ends_cluster: bool
) -> None:
    """Record which data other nodes have, since nobody can be asked later, and leave."""
    update_record(machine, lambda record: replace(record, departure=departure))
    # The node is no manager any more, but may not have heard so yet.
    machine.api.call("POST", "/swarm/leave", query={"force": 1}, timeout_s=_LEAVE_TIMEOUT_S)
    # A manager that was removed in its absence cannot know that the cluster goes on without it.
    new_backups = {*list_state_backups(machine, data.data_root)} - {*data.state_backups}
    if new_backups and not ends_cluster:
        machine.run('rm -rf --one-file-system -- "$@"', *sorted(new_backups))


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
    notes = _remove_skep(machine, record) if state.has_recorded_package else []
    replaced = machine.run(_DELETE_FILES, FILE_SIGNATURE, *record.files).stdout.splitlines()
    notes += (f"kept {file}, which is no longer Skep's" for file in replaced)
    notes += _purge_other_packages(machine, state)
    machine.run(_REMOVE_APT_FILES)
    if not state.has_recorded_package:
        unique = f", with {join_names(departure.unique)}" if departure.unique else ""
        return [*notes, f"Skep stays installed{unique}: `skep node add` has not installed it"]
    return notes + _delete_data(machine, departure, is_forced=should_delete_data)


def _remove_skep(machine: Machine, record: Record) -> list[str]:
    machine.api.close()
    # A purge would delete the user's keys and certificates too.
    names = machine.run(_LIST_USER_CONFIG, _CONFIG_DIR, PACKAGED_CONFIG).stdout.splitlines()
    script = _REMOVE_SKEP + (_REMOVE_GROUP if record.has_new_group else "")
    run_detached(machine, script, "--remove" if names else "--purge")
    if remains := machine.run(_LIST_REMAINS).stdout.splitlines():
        raise Conflict(
            f"{machine.destination} still has {join_names(remains)}: remove that, or reboot the "
            "machine"
        )
    return [f"kept {_CONFIG_DIR}, which has your {join_names(names)}"] if names else []


def _purge_other_packages(machine: Machine, state: MachineState) -> list[str]:
    record = state.record
    names = set(record.packages)
    if record.former_packages:  # an installation was interrupted
        names |= list_packages(machine) - {*record.former_packages}
    if not (names := names - {"skep"}):
        return []
    run_detached(machine, _PURGE_OTHERS, *sorted(names))
    kept = sorted(names & list_packages(machine))
    return [f"kept the packages that are still wanted: {join_names(kept)}"] if kept else []


def _delete_data(machine: Machine, departure: Departure, *, is_forced: bool) -> list[str]:
    root = departure.data_root
    if root != DEFAULT_DATA_ROOT:
        return [f"kept {root}, which the daemon's configuration named: delete it yourself"]
    if machine.run('rmdir "$1" 2>/dev/null || [ ! -e "$1" ]', root, check=False).exit_code == 0:
        return []
    if departure.unique and not is_forced:
        return [f"kept {describe_kept_root(departure)}"]
    mode = "forced" if is_forced else "checked"
    arguments = root, mode, "\n".join(OWN_ENTRIES), *departure.spare_volumes
    reasons = machine.run(_DELETE_DATA, *arguments, timeout_s=_DELETE_TIMEOUT_S).stdout.splitlines()
    return [f"kept {root}, which has {join_names(reasons)}"] if reasons else []
