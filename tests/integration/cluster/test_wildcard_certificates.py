"""A wildcard certificate on three managers, with pebble, and Knot as primary and secondary."""

from __future__ import annotations

import os
import subprocess
import sys

import msgspec
import pytest

from manager.gateway.core.dns_zones import parse_zones
from manager.gateway.dns01.request import TxtAction, TxtRequest
from tests.fakes.dns_zones import APEX, CHALLENGE, WILDCARD
from tests.integration.cluster.acme_services import (
    TIMEOUT_S,
    create_acme_service,
    wait_for_https,
    wait_for_problems,
)
from tests.integration.cluster.gateway import load_web, needs_haproxy
from tests.integration.cluster.name_servers import (
    KEY_SECRET,
    add_foreign_value,
    knot_at,
    needs_knot,
)
from tests.integration.cluster.pebble import needs_pebble, pebble_on, use_pebble
from tests.integration.cluster.swarm import leader_of
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

MANAGERS = 3
pytestmark = [needs_haproxy, needs_knot, needs_pebble, pytest.mark.timeout(400)]


def enter_network(host) -> tuple[str, ...]:
    return "nsenter", f"--net=/run/netns/{host.network.namespace(host.number)}"


def test_name_servers_are_found_in_the_ns_records(swarm, tmp_path):
    host = swarm[0]
    resolv_conf = tmp_path / "resolv.conf"
    resolv_conf.write_text(f"nameserver {host.address}\n")
    script = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
    command = (
        *(*enter_network(host), "unshare", "--mount", "sh", "-c", script, resolv_conf),
        *(sys.executable, "-m", "manager.gateway.dns01.worker", str(os.getpid())),
    )
    with knot_at(host.address, 53, enter_network(host)) as knot:
        [zone] = parse_zones(knot.format_zone(name_servers=[]))
        request = TxtRequest(TxtAction.CHECK_PRESENT, zone, CHALLENGE, (*add_foreign_value(knot),))

        def check() -> tuple[int, bytes]:
            stdin = msgspec.json.encode(request)
            result = subprocess.run(command, input=stdin, stdout=subprocess.PIPE, check=False)
            return result.returncode, result.stdout.partition(b":")[0]

        assert check() == (0, b"")
        knot.add("silent.example.com", "A", swarm[1].address)
        knot.add("example.com", "NS", "silent.example.com.")
        assert check() == (1, b"the name server silent.example.com does not answer")


def test_order_survives_a_wrong_key_a_lagging_secondary_and_the_death_of_the_leader(swarm):
    load_web(swarm)
    leader = leader_of(swarm)
    others = [host for host in swarm if host is not leader]
    manager, address, enter = others[0], others[0].address, enter_network(others[0])
    with (
        knot_at(address, 5301, enter) as primary,
        knot_at(address, 5302, enter, 5301) as secondary,
        pebble_on(manager, secondary.endpoint) as pebble,
    ):
        use_pebble(manager, pebble)
        foreign = add_foreign_value(primary)
        values = {
            "ns1.example.com": primary.endpoint,
            "BASE64": KEY_SECRET,
            "provider =": f"name_servers = {[primary.endpoint, secondary.endpoint]}\nprovider =",
        }
        zones = example("wildcard-certificates.md", "rfc2136", values)
        path = shell.home(manager) / "zones.toml"
        path.write_text(zones.replace('"skep"', '"unknown"'))
        shell.run(manager, example("dns-and-https.md", "wildcard"))
        create_acme_service(manager, [APEX, *(f"pr-{number}.{APEX}" for number in range(60))])
        wait_until(
            lambda: "refused the key" in str(manager.get("/cluster/gateway")),
            "a failure",
            TIMEOUT_S,
        )
        for command in (("gateway", "status"), ("status",)):
            assert "refused the key" in " ".join(manager.skep(*command, check=False).split())

        path.write_text(zones)
        manager.skep("secret", "rotate", "dns-zones", str(path))
        wait_until(lambda: len(primary.list_values() - foreign) == 2, "both values", TIMEOUT_S)
        leader.crash()
        leader_of(others)
        secondary.refresh()

        for name in (APEX, f"pr-0.{APEX}", f"pr-59.{APEX}"):
            wait_for_https(others, name, pebble.root)
        wait_until(lambda: primary.list_values() == foreign, "the clean-up", TIMEOUT_S)
        leader.revive()
        manager.docker("service", "update", "-d", f"--label-add=skep.http.host={WILDCARD}", "web")
        wait_for_https(swarm, f"any.{APEX}", pebble.root)
        wait_for_problems(others, 0)
        assert pebble.orders() == 1
        assert f"wildcard: {WILDCARD} expires at" in manager.skep("gateway", "status")
        assert [host for host in swarm if KEY_SECRET in host.log.read_text()] == []
