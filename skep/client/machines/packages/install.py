"""Copy Skep's package to a machine, check it there, and install it; or fetch it from a node."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from msgspec import Struct

from skep.api.errors import Conflict, InvalidArgument
from skep.client.machines.apt import INSTALL_TIMEOUT_S, LOCK_FILE, run_detached
from skep.client.machines.core.package import PackageInfo, parse_control, parse_file_name
from skep.client.machines.machine import Machine, ScriptFailed
from skep.client.machines.packages.files import Package, read_package

CACHE_DIR: Final = "/var/cache/skep"
KEPT_PACKAGE: Final = f"{CACHE_DIR}/skep.deb"
RESERVATION_FILE: Final = f"{CACHE_DIR}/reservation"
_TIMEOUT_S: Final = 600.0
_SUPERSEDED: Final = 75

_READ_INSTALLATION: Final = f"""
[ ! -e {LOCK_FILE} ] || flock {LOCK_FILE} true
dpkg-query --status skep 2>/dev/null || true
"""
_HAS_FILE: Final = 'echo "$2  $1" | sha256sum --check --status'
_INSPECT: Final = """
. /etc/os-release
echo "$ID$VERSION_ID $(dpkg --print-architecture)"
dpkg-deb --fsys-tarfile "$1" >/dev/null
dpkg-deb --field "$1"
"""
_RESERVE: Final = f"""
mkdir -p {CACHE_DIR}
echo "$1" | flock {LOCK_FILE} tee {RESERVATION_FILE}
"""
_INSTALL: Final = f"""
file=$1
if [ "$2" != any ] && [ "$2" != "$(cat {RESERVATION_FILE})" ]; then exit {_SUPERSEDED}; fi
shift 2
install_packages --reinstall "$file" "$@"
mv "$file" {KEPT_PACKAGE}
rm -f {CACHE_DIR}/new-*.deb
"""
# A node that was installed by hand has no copy, so the package is put together from its files.
# The configuration file is the user's, and may hold secrets: the package gets the original.
_EXPORT: Final = rf"""
fields='${{Package}} ${{Version}} ${{Architecture}} ${{Skep-Revision}}'
kept=$(dpkg-deb --show --showformat="$fields" {KEPT_PACKAGE} 2>/dev/null) || true
if [ "$kept" = "$(dpkg-query --show --showformat="$fields" skep)" ]; then
    cp {KEPT_PACKAGE} "$1/skep.deb"
    exit
fi
if dpkg --verify skep | grep -v ' /etc/\| /usr/share/' >&2; then
    echo "these files of Skep's package have been changed" >&2
    exit 1
fi
root=$1/root
mkdir -p "$root/DEBIAN" "$root/etc/skep"
dpkg-query --listfiles skep | grep '^/' | grep -v '^/etc/' | while IFS= read -r path; do
    if [ -d "$path" ] && [ "$path" != /usr/lib/skep/site-packages ]; then continue; fi
    if [ -e "$path" ]; then printf '.%s\n' "$path"; fi
done >"$1/files"
tar -cf "$1/files.tar" --verbatim-files-from -T "$1/files"
tar -xf "$1/files.tar" -C "$root"
printf %s "$2" >"$root/etc/skep/daemon.json"
echo /etc/skep/daemon.json >"$root/DEBIAN/conffiles"
dpkg-query --status skep | grep -vE '^(Status:|Conffiles:|Config-Version:| /etc/)' \
    >"$root/DEBIAN/control"
for name in $(dpkg-query --control-list skep | grep -xE '(pre|post)(inst|rm)'); do
    install -m 755 "$(dpkg-query --control-path skep "$name")" "$root/DEBIAN/$name"
done
dpkg-deb --root-owner-group -Zgzip -z3 --build "$root" "$1/skep.deb"
"""
PACKAGED_CONFIG: Final = '{\n  "log-opts": {"max-size": "100m", "max-file": "3"}\n}\n'


class Installation(Struct, frozen=True):
    """The state of Skep's package on a machine.

    info:       the package, if it is completely installed.
    has_files:  the package is at least partly installed.
    is_held:    `apt-mark hold` forbids an upgrade.
    """

    info: PackageInfo | None = None
    has_files: bool = False
    is_held: bool = False


class Superseded(Conflict):
    """Another command has reserved the machine's next installation."""


def read_installation(machine: Machine) -> Installation:
    """Return the state of the package, after an installation in progress has ended."""
    status = machine.run(_READ_INSTALLATION, timeout_s=INSTALL_TIMEOUT_S).stdout
    info = parse_control(status) if " ok installed\n" in status else None
    has_files = bool(
        re.search(r"^Status: \S+ \S+ (?!config-files|not-installed)", status, re.MULTILINE)
    )
    return Installation(info, has_files, "\nStatus: hold " in status)


def reserve_installation(machine: Machine, token: str) -> None:
    """Wait for an installation in progress, and cancel any that has another token."""
    machine.run(_RESERVE, token, timeout_s=INSTALL_TIMEOUT_S)


def stage_package(machine: Machine, package: Package) -> str:
    """Copy a package to a machine, and check it with the machine's dpkg; return its path there.

    Errors:  InvalidArgument, after the copy has been removed.
    """
    path = _get_staged_path(package)
    if machine.run(_HAS_FILE, path, package.sha256, check=False).exit_code:
        machine.upload(package.path, path)
    result = machine.run(f"{_HAS_FILE}\n{_INSPECT}", path, package.sha256, check=False)
    platform, _, fields = result.stdout.partition("\n")
    info = parse_control(fields)
    if result.exit_code or info is None:
        problem = "is damaged: copy or build it again"
    elif platform.split() != [info.platform.system, info.platform.architecture]:
        problem = f"is for {info.platform}, but the machine is {' on '.join(platform.split())}"
    elif info.build.version != package.info.build.version:
        problem = f"has Skep {info.build}, although its name says {package.info.build}"
    else:
        return path
    unstage_package(machine, package)
    raise InvalidArgument(f"{machine.destination}: the package from {package.origin} {problem}")


def unstage_package(machine: Machine, package: Package) -> None:
    """Remove the copy of a package that will not be installed."""
    machine.run('rm -f "$1"; rmdir "$2" 2>/dev/null || true', _get_staged_path(package), CACHE_DIR)


def _get_staged_path(package: Package) -> str:
    return f"{CACHE_DIR}/new-{package.sha256[:16]}.deb"


def install_package(
    machine: Machine,
    package: Package,
    extras: Sequence[str] = (),
    *,
    reservation: str = "any",
) -> str:
    """Install a package, which starts or restarts the daemon; return apt's output.

    The machine keeps a copy for later nodes. The installation goes on if the connection is lost.
    extras:       further packages of the distribution.
    reservation:  the token of `reserve_installation`.
    Errors:       Superseded, InvalidArgument, ScriptFailed.
    """
    path = stage_package(machine, package)
    try:
        return run_detached(machine, _INSTALL, path, reservation, *extras)
    except ScriptFailed as error:
        if error.result.exit_code == _SUPERSEDED:
            raise Superseded(f"another command installs Skep on {machine.destination}") from error
        raise


def fetch_package(machine: Machine, folder: Path) -> Package:
    """Copy the package that a node has installed into an empty local folder."""
    work = machine.run("mktemp -d /var/tmp/skep-package.XXXXXX").stdout.strip()
    try:
        machine.run(_EXPORT, work, PACKAGED_CONFIG, timeout_s=_TIMEOUT_S)
        name = machine.run(
            """dpkg-deb --show --showformat='skep_${Version}_${Architecture}.deb' "$1" """,
            f"{work}/skep.deb",
        ).stdout
        # A client without zstd identifies a package of an early release by its name.
        path = folder / (name if parse_file_name(name) else "skep.deb")
        machine.download(f"{work}/skep.deb", path)
    finally:
        machine.run('rm -rf "$1"', work, check=False)
    return read_package(path, f"the node at {machine.destination}")
