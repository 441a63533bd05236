"""From a served release, through the client's wheel, to the shop on servers that have only sshd.

The tests build on each other.
"""

import shutil
import sys

import pytest

from tests.integration.machines.fleet import boot_fleet
from tests.integration.machines.internet import serve_internet
from tests.integration.machines.released_client import format_wheel_address, publish
from tests.manual.pages import ROOT, example
from tests.support.release import ADDRESS, build_release

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]

_DOMAIN = "shop.example.com"


@pytest.fixture(scope="module")
def release():
    return build_release()


@pytest.fixture(scope="module")
def fleet(release):
    with (
        boot_fleet("debian12", "debian12", "debian12", is_fresh=True) as fleet,
        serve_internet(fleet) as internet,
        publish(fleet, release) as fleet.list_requests,
    ):
        shutil.copytree(ROOT / "examples/shop", fleet.home / "examples/shop")
        internet.pebble.resolve(_DOMAIN, fleet.servers[1].address)
        shutil.copy(internet.pebble.root, fleet.home / "roots.pem")
        fleet.run(f"{sys.executable} -m venv client")
        fleet.run(f"client/bin/pip install -q '{format_wheel_address(release)}'")
        (fleet.home / "bin/skep").symlink_to(fleet.home / "client/bin/skep")
        yield fleet


def test_laptop_has_only_the_client_of_the_release(fleet, release):
    names = {
        line.split("==")[0].lower()
        for line in fleet.run("client/bin/pip list --format=freeze").split()
    }

    assert names - {"pip", "setuptools"} == {"skep-client", "h11", "msgspec", "pyyaml", "wsproto"}
    assert release.commit[:7] in fleet.run("skep --version")


def test_changed_copy_of_the_release_installs_nothing(fleet, release):
    copy = shutil.copytree(release.folder, fleet.home / "copy")
    with (copy / release.package().name).open("ab") as package:
        package.write(b"\n")
    init = "skep cluster init admin@node1 --yes --package copy"

    assert "has the checksum" in fleet.run(init, exit_code=1)
    fleet.run("cd copy; sha256sum skep* >SHA256SUMS")
    assert "is not signed with the key" in fleet.run(init, exit_code=1)
    # The links var/lock and var/run lead out of the machine's root, to the host's /run.
    files = fleet.servers[0].root.glob("var/*/skep*")
    assert [file for file in files if not file.parent.is_symlink()] == []


def test_manual_plans_with_the_address_of_a_release(fleet, release):
    address = {"https://mirror.example.com/skep/0.6.0": f"{ADDRESS}/{release.version}"}
    command = example("machines.md", "mirror", address | {"node1": "node1 --dry-run"})

    assert f"{release.package().name} (signature verified)" in fleet.run(command)


def test_three_commands_set_up_the_cluster_from_the_release_and_the_shop_takes_orders(
    fleet, release
):
    answers = {"node1": "node1 --yes", "node3": "node3 --yes"}
    earlier_requests = len(fleet.list_requests())

    output = fleet.run(
        example("cluster-setup.md", "passwords")
        + example("cluster-setup.md", "three-commands", answers),
        timeout_s=1500,
    )

    package = release.package()
    assert output.count(f"{ADDRESS}/{release.version}/{package.name} (signature verified)") == 3
    assert (
        fleet.list_requests()[earlier_requests:]
        == ["SHA256SUMS", "SHA256SUMS.sig", package.name] * 2
    )
    for server in fleet.servers:
        assert (server.root / "var/cache/skep/skep.deb").read_bytes() == package.read_bytes()
        assert release.commit[:7] in server.run("skep", "--version")
        resolve = f"--resolve {_DOMAIN}:443:{server.address}"
        curl = f"curl -fsS --noproxy '*' --cacert roots.pem {resolve}"
        assert fleet.run(f"{curl} -d photo https://{_DOMAIN}/{server.number}") == "1"
    query = "select number from orders order by 1"
    rows = fleet.run(f"skep exec shop_db psql -U postgres -XAtq shop -c '{query}'")
    assert rows.split() == ["0", "1", "2"]


def test_upgrade_of_a_current_cluster_names_its_version_and_downloads_nothing(fleet, release):
    requests = fleet.list_requests()

    output = fleet.run("skep cluster upgrade")

    assert f"Skep {release.version} is this command's version" in output
    assert output.endswith(f"All nodes run Skep {release.version}.\n")
    assert fleet.list_requests() == requests
