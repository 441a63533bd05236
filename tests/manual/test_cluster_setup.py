"""`make cluster` as the README and the manual use it, and its failures."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.integration.application.images import save_hub_images
from tests.manual.conftest import needs_hosts
from tests.manual.fresh_machine import run_on_fresh_machine
from tests.manual.pages import example
from tests.manual.shown_output import list_differences

pytestmark = needs_hosts

# The orders go to another node than the README's requests, and so leave its shares exact.
_START_ORDERS = """
(
    for ((number = 1; ; number++)); do
        curl -s -m 30 -o /dev/null -w '%{http_code}\\n' -d photo 10.199.0.12:8080/$number || true
        [ ! -e stop ] || break
        sleep 0.2
    done >statuses
) &
customer=$!
"""
_SHOP_CHECKS = """
echo "order with the new password: $(curl -fsS -d photo 10.199.0.13:8080/0)"
touch stop; wait $customer
echo "orders: $(skep exec shop_db psql -U postgres -XAtq shop -c 'select count(*) from orders')"
echo "nodes with tasks: $(skep stack ps shop --format '{{.Node}}' | sort -u | xargs)"
skep status --strict
"""
# Starting a cluster takes long, so these checks run on the example's, before its `make down`.
_CHECKS = """
until [ "$(curl -s '10.199.0.12:8080/?[1-8]' | grep -c 'version 2')" = 8 ]; do sleep 0.2; done
echo "nodes with tasks: $(docker service ps web --format '{{.Node}}' | sort -u | xargs)"
echo "context: $(DOCKER_HOST= docker --context skep-cluster info --format '{{.Name}}')"

mkdir /run/www; echo 'reached from a container' >/run/www/index.html
ip address add 192.0.2.1/32 dev lo
busybox httpd -f -p 192.0.2.1:80 -h /run/www & server=$!
until curl -sf -o /dev/null http://192.0.2.1/; do sleep 0.1; done
docker run --rm web:1 wget -q -O - http://192.0.2.1/
kill $server; wait $server || true

kill -9 $(cat /run/skep-cluster/node2.pid)
until docker node ls --format '{{.Hostname}} {{.Status}}' | grep 'node2 Down'; do sleep 0.2; done
make cluster >/dev/null
echo "nodes after the restart: $(docker node ls --format '{{.Status}}' | xargs)"
echo "secrets after the restart: $(docker secret ls --format '{{.Name}}')"

docker node demote node1
make cluster >/run/output
echo "while node1 is a worker: $(grep -o 'DOCKER_HOST=.*' /run/output)"
docker -H unix:///run/skep-cluster/node2.sock node promote node1
until docker node ls -f name=node1 | grep -E 'Reachable|Leader'; do sleep 0.2; done
"""
_ACCESS_CHECKS = """
skep cluster tls-ca >/run/ca.pem
curl -s --noproxy '*' --cacert /run/ca.pem -o /dev/null -w 'dashboard: %{http_code}\\n' \\
    https://10.199.0.11:2376/dashboard/
SKEP_TOKEN=$(skep token create --user alice) skep -H tcp://10.199.0.11:2376 --tlsverify \\
    auth whoami --format 'token of {{.User}}'
make down
"""
_LEFTOVERS = """
echo "left: $(
    ps -e -o comm= | grep -E 'skep|python|conmon|haproxy|httpd|slirp'
    ip -brief link | grep -v '^lo '
    find /run/skep* /run/netns/* /var/lib/* "$SKEP_BIN"/* 2>/dev/null
    DOCKER_HOST= docker context ls -q | grep skep
    nft list tables
)."
"""


@pytest.mark.timeout(400)
def test_readme_takes_the_shop_from_source_to_three_nodes(tmp_path: Path) -> None:
    (tmp_path / "hub.tar").write_bytes(save_hub_images())
    changes = {
        "cd examples/shop": (
            f"docker load -q -i {tmp_path}/hub.tar; echo ==start\n"
            f"cp -r examples/shop {tmp_path} && cd {tmp_path}/shop"
        ),
        "sed -i": _START_ORDERS + "sed -i",
        "cd - && ": _SHOP_CHECKS + "cd - && ",
    }

    output = run_on_fresh_machine(example("README.md", "shop", changes), tmp_path)

    session = output.partition("==start")[2]
    assert list_differences(["README.md"], example("README.md", "shop"), session) == []
    assert not re.search("warning|hazard", session, re.IGNORECASE), session
    assert sorted(re.findall(r"^\d$", session, re.MULTILINE)) == list("11111122"), session
    assert "nodes with tasks: node1 node2 node3\n" in session
    assert "order with the new password: 2\n" in session
    assert "Nothing is wrong." in session
    statuses = (tmp_path / "shop/statuses").read_text().split()
    assert set(statuses) == {"200"}
    assert f"orders: {len(statuses) + 1}\n" in session


@pytest.mark.timeout(400)
def test_docker_command_releases_a_canary_on_three_nodes(tmp_path: Path) -> None:
    checks = _CHECKS + example("installation.md", "access") + _ACCESS_CHECKS
    script = example("installation.md", "first-cluster", {"make down  ": checks})

    output = run_on_fresh_machine(script + _LEFTOVERS, tmp_path)

    assert sorted(re.findall(r"Bonjour from version (\d)", output)) == list("11111122"), output
    assert "nodes with tasks: node1 node2 node3\n" in output
    assert "context: node1\n" in output
    assert "reached from a container\n" in output
    assert "nodes after the restart: Ready Ready Ready\n" in output
    assert "secrets after the restart: greeting\n" in output
    assert "while node1 is a worker: DOCKER_HOST=unix:///run/skep-cluster/node2.sock\n" in output
    assert "alice runs a container\n" in output
    assert ("dashboard: 200\n" in output, "token of alice\n" in output) == (True, True)
    assert output.endswith("left: .\n")


def test_cluster_refuses_a_network_in_use_and_leaves_nothing(tmp_path: Path) -> None:
    script = "ip route add 10.199.0.0/25 dev lo; packaging/cluster.sh up || echo failed"

    output = run_on_fresh_machine(script + _LEFTOVERS, tmp_path)

    assert output.endswith("make cluster SKEP_CLUSTER_NET=10.198.0\nfailed\nleft: .\n")


def test_cluster_whose_node_cannot_start_shows_why_and_leaves_nothing(tmp_path: Path) -> None:
    script = "mount --bind /bin/false .venv/bin/skep; packaging/cluster.sh up || echo failed"

    output = run_on_fresh_machine(script + _LEFTOVERS, tmp_path)

    assert "node1 did not start" in output
    assert output.endswith("failed\nleft: .\n")


def test_another_skep_command_is_neither_hidden_nor_removed(tmp_path: Path) -> None:
    other = tmp_path / "bin/skep"
    other.parent.mkdir()
    other.symlink_to("/bin/true")

    output = run_on_fresh_machine("packaging/link_commands.sh; make -s down", tmp_path)

    assert f"The command skep is {other}" in output
    assert other.readlink() == Path("/bin/true")
