"""The Python distribution, installed away from the checkout."""

from __future__ import annotations

import sys
import sysconfig
from pathlib import Path

import pytest

from tests.integration.cluster.lan import run
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.debian import REPOSITORY
from tests.suite.namespaces import machine_network
from tests.support.source_packages import check_installed_dashboard


@pytest.mark.timeout(600)
def test_installation_from_a_git_url_runs_a_container(tmp_path: Path, monkeypatch) -> None:
    if not (REPOSITORY / ".git").exists():
        pytest.skip("needs the repository")
    home = tmp_path / "venv"
    python = str(home / "bin/python")
    monkeypatch.chdir(tmp_path)
    run(sys.executable, "-m", "venv", "--without-pip", str(home))
    with machine_network():
        run(sys.executable, "-m", "pip", "--python", python, "install", "--no-deps", "--no-compile",
            f"git+file://{REPOSITORY}")  # fmt: skip
    # The libraries of this environment, without its link to the checkout.
    (site,) = home.glob("lib/*/site-packages")
    (site / "libraries.pth").write_text(sysconfig.get_path("purelib"))
    monkeypatch.setattr(sys, "executable", python)

    with with_busybox(new_node()) as node:
        assert "hi\n" == node.docker("run", "--rm", "busybox", "echo", "hi").stdout

    assert run(python, "-c", "import agent; print(agent.__file__)").startswith(str(home))
    assert "Skep can run here." in run(str(home / "bin/skep"), "check")
    assert {"skep.service", "docs"} <= {path.name for path in (home / "share/skep").iterdir()}
    # The commit's files, which may differ from those of the working tree.
    committed = run("git", "-C", str(REPOSITORY), "ls-tree", "-r", "--name-only", "HEAD",
                    "skep/dashboard/static").split()  # fmt: skip
    assert "skep/dashboard/static/index.html" in committed
    assert [name for name in committed if not (site / name).is_file()] == []
    assert not (site / "skep/dashboard/web").exists()


def test_source_distribution_has_the_dashboard(tmp_path: Path) -> None:
    # The other packages would only make the build slow.
    for name in ("pyproject.toml", "README.md", "LICENSE", "dashboard"):
        (tmp_path / name).symlink_to(REPOSITORY / name)
    code = "from setuptools.build_meta import build_sdist; build_sdist('.')"

    run("env", "-C", str(tmp_path), sys.executable, "-c", code)

    (archive,) = tmp_path.glob("*.tar.gz")
    run("tar", "-C", str(tmp_path), "-xf", str(archive))
    check_installed_dashboard(tmp_path / archive.name.removesuffix(".tar.gz") / "dashboard")
