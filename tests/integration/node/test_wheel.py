"""The Python distribution, installed away from the checkout."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.fakes.scripted_daemon import make_rollout, serve_script
from tests.integration.cluster.lan import run
from tests.integration.cluster.releases import OFFLINE_PIP, copy_checkout, create_environment
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.debian import REPOSITORY
from tests.suite.namespaces import machine_network
from tests.support.source_packages import PACKAGES, check_installed_dashboard


@pytest.mark.timeout(600)
def test_installation_from_a_git_url_runs_a_container(tmp_path: Path, monkeypatch) -> None:
    if not (REPOSITORY / ".git").exists():
        pytest.skip("needs the repository")
    home = tmp_path / "venv"
    python = str(create_environment(home))
    monkeypatch.chdir(tmp_path)
    with machine_network():
        run(sys.executable, "-m", "pip", "--python", python, "install", "--no-deps", "--no-compile",
            f"git+file://{REPOSITORY}")  # fmt: skip
    (site,) = home.glob("lib/*/site-packages")
    monkeypatch.setattr(sys, "executable", python)

    with with_busybox(new_node()) as node:
        assert node.docker("run", "--rm", "busybox", "echo", "hi").stdout == "hi\n"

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
    for name in ("pyproject.toml", "README.md", "LICENSE", "skep"):
        (tmp_path / name).symlink_to(REPOSITORY / name)
    code = "from setuptools.build_meta import build_sdist; build_sdist('.')"

    run("env", "-C", str(tmp_path), sys.executable, "-c", code)

    (archive,) = tmp_path.glob("*.tar.gz")
    run("tar", "-C", str(tmp_path), "-xf", str(archive))
    check_installed_dashboard(tmp_path / archive.name.removesuffix(".tar.gz") / "skep/dashboard")


@pytest.fixture(scope="module")
def installation(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return an environment with Skep, installed from a clone that has built release 0.3.0."""
    clone = copy_checkout(tmp_path_factory.mktemp("clone"))
    (clone / "build/lib/api").mkdir(parents=True)
    (clone / "build/lib/api/__init__.py").touch()
    home = tmp_path_factory.mktemp("venv")
    command = [create_environment(home), "-m", "pip", "install", "-q", "--no-compile", clone]
    subprocess.run(command, env=os.environ | OFFLINE_PIP, check=True)
    return home


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """Return a user's project, whose packages have common names and must not be imported."""
    for name in ("api", "client", "agent", "engine", "manager", "process", "protos"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text(f"raise SystemExit('imported {name}')")
    return tmp_path


def run_in_project(project: Path, *command: str | Path) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"PYTHONPATH": ".", "PYTHONVERBOSE": "1"}
    return subprocess.run(
        command, cwd=project, env=environment, capture_output=True, text=True, check=False
    )


def test_installation_has_only_the_packages_of_this_release(installation: Path) -> None:
    packages = installation.glob("lib/*/site-packages/*/__init__.py")

    assert {file.parent.name for file in packages} == set(PACKAGES)


@pytest.mark.parametrize("program", ["skep", "python -m skep"])
def test_client_imports_only_skep_in_a_project_with_common_package_names(
    program: str, installation: Path, project: Path
) -> None:
    name, *arguments = program.split()
    with serve_script() as daemon:
        daemon.responses["/cluster/rollouts"] = [make_rollout()]
        arguments += ["rollout", "ls", "--format", "{{.Service}}", "-H", daemon.url]

        result = run_in_project(project, installation / "bin" / name, *arguments)

    assert (result.returncode, result.stdout) == (0, "web\n")
    imported = set(re.findall(r"^import '(\w+)", result.stderr, re.MULTILINE))
    assert imported & set(PACKAGES) == {"skep"}


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("stack deploy --help", "skep stack deploy"),
        ("__complete roll", "rollout"),
        ("daemon --validate --config-file daemon.json", "configuration OK"),
        ("manager --help", "--state-dir"),
        ("check", "Skep can run here."),
    ],
)
def test_commands_run_in_a_project_with_common_package_names(
    line: str, text: str, installation: Path, project: Path
) -> None:
    (project / "daemon.json").write_text("{}")

    result = run_in_project(project, installation / "bin/skep", *line.split())

    assert result.returncode == 0
    assert text in result.stdout
