"""The manual's three commands, on servers that have only sshd. The tests build on each other."""

import shutil

import pytest

from tests.integration.machines.fleet import boot_fleet
from tests.integration.machines.internet import serve_internet
from tests.manual.conftest import needs_hosts
from tests.manual.pages import ROOT, example
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.release, pytest.mark.timeout(1800)]

_DOMAIN = "shop.example.com"


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(("debian12", "debian13", "debian12"), id="mixed"),
        pytest.param(("debian13",) * 3, id="debian13", marks=pytest.mark.soak),
    ],
)
def fleet(request):
    with boot_fleet(*request.param, is_fresh=True) as fleet, serve_internet(fleet) as internet:
        shutil.copytree(ROOT / "examples", fleet.home / "examples")
        internet.pebble.resolve(_DOMAIN, fleet.servers[1].address)
        shutil.copy(internet.pebble.root, fleet.home / "roots.pem")
        yield fleet


def build_curl(fleet, server):
    """Return a curl that trusts the test CA, and finds the shop's name at this server."""
    resolve = f"--resolve {_DOMAIN}:443:{server.address}"
    return f"curl -fsS --noproxy '*' --cacert {fleet.home}/roots.pem {resolve}"


def test_three_commands_serve_the_shop_over_https(fleet):
    assert all(not shutil.which("python3", path=f"{s.root}/usr/bin") for s in fleet.servers)
    answers = {"node1": "node1 --yes", "node3": "node3 --yes"}

    fleet.run(
        example("cluster-setup.md", "passwords")
        + example("cluster-setup.md", "three-commands", answers),
        timeout_s=1500,
    )

    for number, server in enumerate(fleet.servers):
        assert fleet.run(f"{build_curl(fleet, server)} -d photo https://{_DOMAIN}/{number}") == "1"


def test_cluster_is_as_the_manual_says(fleet):
    curl = {"curl": build_curl(fleet, fleet.servers[0])}

    output = fleet.run(example("cluster-setup.md", "result", curl))

    assert (output.count("Leader"), output.count("Reachable")) == (1, 2), output
    assert "Nothing is wrong." in output
    assert fleet.run("skep wireguard status --format '{{.IsEncrypted}}'") == "true\n"


def test_orders_outlast_a_reboot_of_all_servers(fleet):
    for server in fleet.servers:
        server.power_off()
    for server in fleet.servers:
        server.power_on()

    def takes_orders(server):
        order = f"{build_curl(fleet, server)} -m 5 -d photo https://{_DOMAIN}/1{server.number}"
        return fleet.run(f"{order} || true") == "1"

    for server in fleet.servers:
        wait_until(lambda server=server: takes_orders(server), f"{server.hostname}'s shop", 180)
    query = "select number from orders where number < 10 order by 1"
    rows = fleet.run(f"skep exec shop_db psql -U postgres -XAtq shop -c '{query}'")
    assert rows.split() == ["0", "1", "2"]
