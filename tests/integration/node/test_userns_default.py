"""Resolution of `userns-remap` values, against a private copy of the user database."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

_RESOLVE_SCRIPT = """
import sys
from agent.startup.remapping import apply_userns_remap
from skep.api.errors import SkepError
from engine.settings import Settings
try:
    settings = apply_userns_remap(Settings(userns_remap=sys.argv[1]))
    print("=", settings.id_maps and settings.id_maps.to_text(), settings.data_root.name)
except SkepError as error:
    print("=", error.message)
"""
_WITH_PRIVATE_ETC = """
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$1/upper,workdir=$1/work" /etc &&
rm -f /etc/subuid /etc/subgid && printf %s "$2" > /etc/subuid && printf %s "$2" > /etc/subgid &&
shift 2 && exec "$@"
"""


def resolve_specs(directory: Path, subordinates: str, *specs: str) -> list[str]:
    """Resolve each spec in turn, in a mount namespace with one overlay on /etc."""
    for name in ("upper", "work"):
        (directory / name).mkdir(exist_ok=True)
    script = "\n".join(f'"{sys.executable}" -c "$ASK" {spec} 2>/dev/null' for spec in specs)
    result = subprocess.run(
        ["unshare", "--mount", "--propagation", "private", "sh", "-c", _WITH_PRIVATE_ETC, "sh",
         str(directory), subordinates, "sh", "-c", script],
        capture_output=True, text=True, check=True, timeout=60,
        env={"ASK": _RESOLVE_SCRIPT, "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
    )  # fmt: skip
    lines = result.stdout.splitlines()
    return [line.removeprefix("= ") for line in lines if line.startswith("= ")]


def test_default_creates_dockremap_with_a_free_id_range(tmp_path: Path) -> None:
    """The range is the same at the next start, and the host's user database is unchanged."""
    first, second = resolve_specs(
        tmp_path, "ann:100000:65536\nbob:200000:70000\n", "default", "default"
    )

    assert first == "0:270000:65536;0:270000:65536; 270000.270000"
    assert first == second
    assert "dockremap:270000:65536" in (tmp_path / "upper" / "subuid").read_text()
    assert "dockremap" in (tmp_path / "upper" / "passwd").read_text()
    assert "dockremap" not in Path("/etc/subuid").read_text()


def test_users_and_groups_are_accepted_by_name_and_number(tmp_path: Path) -> None:
    lines = "daemon:400000:1000\ndaemon:500000:1000\n"

    results = resolve_specs(tmp_path, lines, "daemon", "daemon:root", "1", "1:0", "1:daemon")

    ranges = "0:400000:1000,1000:500000:1000"
    assert results == [f"{ranges};{ranges}; 400000.400000"] * 5


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ("root", "None skep"),
        ("bin", 'no subuid ranges found for user "bin" in /etc/subuid: add a line'),
        ("nobody-such", "there is no user nobody-such"),
        ("4294967", "there is no user 4294967"),
        ("daemon:nobody-such", "there is no group nobody-such"),
    ],
)
def test_unusable_remap_spec_is_reported(tmp_path: Path, spec: str, message: str) -> None:
    (result,) = resolve_specs(tmp_path, "daemon:400000:1000\n", spec)

    assert message in result
