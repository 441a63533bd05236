"""The choice among the sources of a package."""

import shutil
import tempfile
from pathlib import Path

import pytest

from skep.api.errors import Internal, InvalidArgument, NotFound
from skep.client.machines.core.package import Build
from skep.client.machines.machine import ScriptResult
from skep.client.machines.packages import finder as finder_module
from skep.client.machines.packages import source as package_source
from skep.client.machines.packages.clone import Clone, find_clone
from skep.client.machines.packages.finder import PackageFinder
from skep.client.machines.packages.install import PACKAGED_CONFIG
from skep.client.machines.packages.source import Source
from skep.process.version import installed_version
from tests.fakes.debian_package import DEBIAN_12, DEBIAN_13, node_with, pack_package
from tests.fakes.machine import FakeMachine
from tests.fakes.upgrade_cluster import FACTS

REPOSITORY = Path(__file__).parents[6]
TARGET = FakeMachine("target")


@pytest.fixture(autouse=True)
def _without_clone(monkeypatch):
    monkeypatch.setattr(finder_module, "find_clone", lambda: None)
    monkeypatch.setattr(finder_module, "find_installed_source", lambda: None)


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "skep_old.deb").write_bytes(pack_package("0.9.0"))
    (tmp_path / "skep_new.deb").write_bytes(pack_package("0.10.0"))
    (tmp_path / "skep_13.deb").write_bytes(pack_package("0.9.0", platform=DEBIAN_13))
    return tmp_path


def test_folder_serves_the_wanted_version_for_each_system(folder):
    with PackageFinder([str(folder)]) as finder:
        names = [finder.find(TARGET, x, Build("0.9.0")).path.name for x in (DEBIAN_12, DEBIAN_13)]

    assert names == ["skep_old.deb", "skep_13.deb"]


def test_all_systems_get_the_same_newest_version_or_none(folder):
    with PackageFinder([str(folder)]) as finder:
        assert finder.find_newest(TARGET, DEBIAN_12).path.name == "skep_new.deb"
        with pytest.raises(InvalidArgument, match=r"no Skep 0\.10\.0 for debian13 on amd64"):
            finder.find_newest(TARGET, DEBIAN_13)


def test_two_revisions_need_a_choice(folder):
    (folder / "skep_newer.deb").write_bytes(pack_package("0.10.0", "ccccccc"))

    with PackageFinder([str(folder)]) as finder:
        with pytest.raises(InvalidArgument, match="several builds"):
            finder.find_newest(TARGET, DEBIAN_12)
        assert (
            finder.find(TARGET, DEBIAN_12, Build("0.10.0", "ccccccc")).path.name == "skep_newer.deb"
        )


def test_node_with_the_wanted_system_and_revision_serves_and_its_copy_is_deleted():
    nodes = [node_with("a", "222", DEBIAN_13), node_with("b", "111"), node_with("c", "222")]

    with PackageFinder([], lambda: nodes) as finder:
        package = finder.find(TARGET, DEBIAN_12, Build("0.4.0", "222"))

    assert (package.origin, package.path.exists()) == ("the node at c", False)


def test_next_node_serves_if_one_fails_and_another_revision_gets_a_warning(capsys):
    nodes = [node_with("a", "222"), node_with("b", "111")]
    nodes[0].answers["dpkg --verify"] = ScriptResult("", "files have been changed", 1)

    with PackageFinder([], lambda: nodes) as finder:
        assert finder.find(TARGET, DEBIAN_12, Build("0.4.0", "222")).origin == "the node at b"

    assert "the cluster runs Skep 0.4.0 (222), but the package is" in capsys.readouterr().err


@pytest.mark.skipif(not shutil.which("dpkg-deb"), reason="needs dpkg-deb")
def test_clone_builds_afresh_and_only_its_own_version(tmp_path, monkeypatch):
    script = tmp_path / "packaging/deb/build.sh"
    script.parent.mkdir(parents=True)
    script.write_text('#!/bin/sh\ncp "$0.$1" "$SKEP_DIST/x.deb"; echo "$SKEP_DIST/x.deb"')
    script.chmod(0o755)
    script.with_suffix(".sh.debian12").write_bytes(pack_package(revision="fresh"))
    monkeypatch.setattr(finder_module, "find_clone", lambda: Clone(tmp_path, "0.4.0"))

    with PackageFinder([], lambda: [node_with("a", "stale")]) as finder:
        assert finder.find_newest(TARGET, DEBIAN_12).info.build.revision == "fresh"
        with pytest.raises(NotFound, match=r"no manager has it, and the clone \S+ has 0\.4\.0"):
            finder.find(TARGET, DEBIAN_13, Build("0.3.0"))


@pytest.fixture(params=["clone without dpkg", "wheel"])
def _laptop_that_cannot_build(request, monkeypatch):
    monkeypatch.setattr(package_source, "pack_source", lambda _: b"")
    if request.param == "wheel":
        source = Source("0.4.0", REPOSITORY)
        monkeypatch.setattr(finder_module, "find_installed_source", lambda: source)
    else:
        monkeypatch.setattr(finder_module, "find_clone", lambda: Clone(REPOSITORY, "0.4.0"))
        monkeypatch.setattr(finder_module, "can_build_here", lambda: False)


def builder(name):
    machine = FakeMachine(name)
    machine.answers = {"mktemp": "/x", "=== values": FACTS}
    machine.files["/x/skep.deb"] = pack_package("0.4.0")
    return machine


@pytest.mark.usefixtures("_laptop_that_cannot_build")
@pytest.mark.parametrize(("managers", "builders"), [("", "ab"), ("m", "mm")])
def test_only_a_manager_builds_for_other_machines(managers, builders):
    with PackageFinder([], lambda: map(builder, managers)) as finder:
        found = [finder.find(builder(name), DEBIAN_12, Build("0.4.0")) for name in "ab"]

    assert [package.origin for package in found] == [f"a build on {name}" for name in builders]


@pytest.mark.usefixtures("_laptop_that_cannot_build")
def test_failed_build_on_a_machine_names_its_cause_and_leaves_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    machine = builder("a")
    machine.answers["build_on_server.sh"] = ScriptResult("ERROR: no index\n", "", 1)

    with PackageFinder([]) as finder, pytest.raises(Internal, match="failed on a:\nERROR: no"):
        finder.find(machine, DEBIAN_12, Build("0.4.0"))

    script, folder = machine.scripts[-1]
    assert (script.startswith('rm -rf "$1"'), folder) == (True, "/x")


def test_command_without_source_asks_for_a_package():
    with PackageFinder([]) as finder, pytest.raises(NotFound, match=r"no source .* --package"):
        finder.find_newest(TARGET, DEBIAN_12)


def test_this_checkout_is_found_as_the_clone():
    assert find_clone() == Clone(REPOSITORY, installed_version())


def test_rebuilt_packages_get_the_configuration_of_built_ones():
    assert (REPOSITORY / "packaging/deb/daemon.json").read_text() == PACKAGED_CONFIG
