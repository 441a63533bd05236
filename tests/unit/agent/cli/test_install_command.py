"""`skep install` and `skep check`, on a fake system root in a temporary directory."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.cli.check_command import find_conflicting_distribution
from agent.startup.core.requirements import PROGRAMS
from engine.runtime.adapters.container_files import INIT_BINARIES
from skep.client.main import main

REPOSITORY = Path(__file__).parents[4]


@pytest.fixture
def system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a system root with systemd, whose systemctl only logs its arguments."""
    (tmp_path / "run/systemd/system").mkdir(parents=True)
    control = tmp_path / "bin/systemctl"
    control.parent.mkdir()
    control.write_text(f'#!/bin/sh\necho "$@" >> {tmp_path}/systemctl.log\n')
    control.chmod(0o755)
    monkeypatch.setenv("PATH", f"{control.parent}:/usr/bin:/bin")
    return tmp_path


def test_docker_is_replaced_and_restored(system: Path) -> None:
    units = system / "lib/systemd/system"
    units.mkdir(parents=True)
    (units / "docker.service").touch()
    (system / "run/docker.sock").touch()

    assert main(["install", "--replace-docker", "--yes", "--root", str(system)]) == 0

    assert (system / "run/docker.sock").readlink() == Path("/run/skep.sock")
    assert "bin/skep daemon" in (system / "etc/systemd/system/skep.service").read_text()
    assert main(["install", "--restore-docker", "--yes", "--root", str(system)]) == 0
    assert not (system / "run/docker.sock").is_symlink()
    assert (system / "systemctl.log").read_text().splitlines() == [
        "disable --now docker.service",
        "daemon-reload",
        "enable --now skep.service",
        "restart skep.service",
        "daemon-reload",
        "enable --now docker.service",
        "try-restart skep.service",
    ]


def test_package_installs_without_another_unit(
    system: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The Debian package has the unit only in systemd's directory."""
    monkeypatch.setattr("agent.cli.install_command._SOURCE_TREE_UNIT", system / "none")
    unit = system / "lib/systemd/system/skep.service"
    unit.parent.mkdir(parents=True)
    unit.touch()

    assert main(["install", "--replace-docker", "--yes", "--root", str(system)]) == 0


def test_needrestart_gets_the_same_exemption_as_from_the_package(system: Path) -> None:
    packaged = Path(__file__).parents[4] / "packaging/deb/needrestart.conf"

    assert main(["install", "--yes", "--root", str(system)]) == 0

    assert (system / "etc/needrestart/conf.d/skep.conf").read_text() == packaged.read_text()


def test_nothing_is_done_without_a_yes(system: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["install", "--root", str(system)]) == 1

    assert not (system / "systemctl.log").exists()
    assert "write /etc/systemd/system/skep.service" in capsys.readouterr().out


def test_check_looks_for_the_init_programs_that_the_engine_uses() -> None:
    assert INIT_BINARIES in [each.any_of for each in PROGRAMS]


@pytest.mark.parametrize("file", ["agent/daemon.py", "skep/__init__.py"])
def test_distribution_called_skep_that_shares_files_is_found(
    file: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    about = tmp_path / "skep-0.1.0.dist-info"
    about.mkdir()
    (about / "METADATA").write_text("Name: skep\nVersion: 0.1.0\n")
    (about / "RECORD").write_text(f"{file},,\n")
    monkeypatch.syspath_prepend(tmp_path)

    (line,) = find_conflicting_distribution()

    assert "uninstall both" in line
