"""Run apt on a machine without questions, in a unit of systemd that outlives the connection."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from skep.client.machines.machine import Machine

LOCK_FILE: Final = "/run/skep-install.lock"
INSTALL_TIMEOUT_S: Final = 3600.0

FUNCTIONS: Final = r"""
export DEBIAN_FRONTEND=noninteractive APT_LISTCHANGES_FRONTEND=none APT_LISTBUGS_FRONTEND=none
export NEEDRESTART_SUSPEND=1 UCF_FORCE_CONFFOLD=1

wait_for_lock() { # retry a command for ten minutes while a lock of apt or dpkg is held
    for _ in $(seq 300); do
        output=$("$@" 2>&1) && { printf '%s\n' "$output"; return; }
        case $output in
        *'Could not get lock'* | *'locked by another process'*) sleep 2 ;;
        *) break ;;
        esac
    done
    printf '%s\n' "$output"
    return 1
}

apt_install() {
    wait_for_lock apt-get install -y -q --no-install-recommends --no-remove -o Dpkg::Use-Pty=0 \
        -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}

install_packages() {
    # One repository that fails need not matter. If it does, the installation says so.
    wait_for_lock apt-get update -q || true
    if [ -n "$(ls /var/lib/dpkg/updates)$(dpkg --audit 2>&1)" ]; then
        # This fails for a package whose dependencies were still to come; apt then fetches them.
        wait_for_lock dpkg --force-confdef --force-confold --configure -a ||
            apt_install --fix-broken || true
    fi
    apt_install "$@"
}
"""

# The unit's output goes to a file, since a pipe would break with the connection. `flock -o` keeps
# the lock from processes that outlive the installation.
_RUN_DETACHED: Final = f"""
script=$1
shift
work=$(mktemp -d /run/skep-install.XXXXXX)
printf '%s\\n' "$script" >"$work/script"
set -- /bin/sh -e "$work/script" "$@"
export -p | grep -iE '^export (PATH|LC_ALL|(https?|no)_proxy)=' >"$work/environment"
printf '. %s; exec flock -o {LOCK_FILE} "$@"' "$work/environment" >"$work/start"
code=0
systemd-run --quiet --wait --collect --description='Installation of packages for Skep' \\
    -p KillMode=process -p "StandardOutput=file:$work/log" /bin/sh "$work/start" "$@" || code=$?
[ ! -e "$work/log" ] || cat "$work/log"
rm -rf "$work"
exit $code
"""
_LIST_PACKAGES: Final = r"""
dpkg-query -W -f '${db:Status-Status} ${Package}\n' |
    awk '$1 != "not-installed" && $1 != "config-files" { print $2 }'
"""


def list_packages(machine: Machine) -> set[str]:
    """Return the packages that are at least partly installed."""
    return set(machine.run(_LIST_PACKAGES).stdout.split())


def run_detached(machine: Machine, script: str, *arguments: str) -> str:
    """Run a script that may call the shell functions above, after any earlier one has ended.

    Return its output. The arguments may not contain `$`, which systemd would expand.
    """
    result = machine.run(_RUN_DETACHED, FUNCTIONS + script, *arguments, timeout_s=INSTALL_TIMEOUT_S)
    return result.stdout


def install_from_distribution(machine: Machine, names: Sequence[str]) -> None:
    """Install packages of the machine's distribution, such as wireguard-tools."""
    if names:
        run_detached(machine, 'install_packages --no-upgrade "$@"', *names)
