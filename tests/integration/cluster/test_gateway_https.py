"""HTTPS on three managers, with Pebble as the ACME CA and curl as the client."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.fakes.web_certificates import make_certificate
from tests.integration.cluster.acme_services import (
    create_acme_service,
    fetch,
    wait_for_https,
    wait_for_problems,
)
from tests.integration.cluster.gateway import (
    Connection,
    ResponseCounts,
    get,
    host_netns,
    load_web,
    needs_haproxy,
    steady_requests,
    wait_until_routed,
)
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.pebble import Pebble, needs_pebble, pebble_on, use_pebble
from tests.integration.cluster.services import pin_local_image, remove_services, running_tasks
from tests.integration.cluster.swarm import leader_of, wait_for_managers, wait_for_node_state
from tests.manual import shell
from tests.manual.pages import example
from tests.manual.project import Project
from tests.support.waiting import wait_until

MANAGERS = 3
pytestmark = [needs_haproxy, needs_pebble, pytest.mark.timeout(300)]

HOST = "shop.example.com"


@pytest.fixture(scope="module", autouse=True)
def pebble(swarm: Cluster) -> Iterator[Pebble]:
    load_web(swarm)
    with pebble_on(swarm[0]) as ca:
        use_pebble(swarm[0], ca)
        yield ca


@pytest.fixture
def manager(swarm: Cluster) -> Iterator[Host]:
    yield swarm[0]
    for host in swarm:
        host.revive()
    wait_for_managers(swarm[0], MANAGERS)
    remove_services(swarm)


def test_analysis_aborts_a_bad_canary_and_a_follower_reports_its_metrics(swarm, manager):
    manager.docker(
        *("service", "create", "-d", "--name", "web", "-p", "8080:80"),
        *("--label", "skep.http.port=80", "--label", "skep.rollout.strategy=canary"),
        *("--label", "skep.rollout.steps=20:pause,100", "web:1"),
    )
    endpoint = host_netns(manager), swarm[2].address, 8080
    wait_until_routed(*endpoint, "1")
    leader = leader_of(swarm)
    follower = next(host for host in swarm if host is not leader)

    def sides() -> list[dict]:
        return follower.get("/services/web/rollout")["Sides"]

    follower.docker("service", "update", "-d", "--image", "web:2", "web")
    with closing(Connection(*endpoint)) as client:
        tally = ResponseCounts()
        wait_until(lambda: client.count(50, tally=tally).versions["2"] >= 20, "the canary", 60)
        wait_until(
            lambda: [side["Requests"] for side in sides()[1:]] == [tally.versions["2"]],
            "the canary's requests in the status",
        )
    assert (sides()[1]["WantedShare"], sides()[1]["Errors"]) == (20, 0)

    follower.docker("service", "update", "-d", "--image", "web:bad", "web")
    with steady_requests(Connection(*endpoint)):
        output = follower.skep("rollout", "status", "-w", "--timeout", "90s", "web", check=False)

    assert "rollout aborted: errors: " in output
    bad, replaced = json.loads(follower.skep("rollout", "history", "--json", "web"))
    assert bad["NewImage"] == pin_local_image(follower, "web:bad")
    assert bad["Checks"][0]["State"] == "failing"
    assert bad["Sides"][1]["Errors"] == bad["Sides"][1]["Requests"] >= 5
    series = follower.get("/services/web/rollout/series")
    assert (series["Unit"], series["WantedShare"][-1]) == ("requests", 20)
    assert {*series["Canary"]["ErrorPercent"]} - {None} == {100}
    assert replaced["Reason"] == "another update replaced it"
    assert replaced["Sides"][1]["Requests"] == tally.versions["2"]
    assert "(web:1) to 3 (web:bad)" in follower.skep("rollout", "history", "web")


def test_bad_canary_is_caught_behind_https(swarm, manager, pebble):
    options = f'resolve="{HOST}:443:{swarm[1].address}"\ncacert="{pebble.root}"\nnoproxy="*"\n'
    (shell.home(manager) / ".curlrc").write_text(options)
    commands = f"""
    export CURL_HOME=$PWD; trap 'kill $(jobs -p) || :' EXIT
    docker service create --name web --replicas 2 -l skep.rollout.strategy=canary \
        -l skep.http.port=80 -l skep.http.host={HOST} -l skep.http.certificate=acme web:1
    curl -fsS --retry 60 --retry-delay 1 --retry-all-errors https://{HOST}/
    docker service update -d --image web:bad web
    curl -s --rate 50/s "https://{HOST}/?[1-5000]" > /dev/null &
    skep rollout status --watch web
    """

    output = shell.run(manager, commands, 1, 200)

    assert '"version":"1"' in output
    assert "aborted" in output
    container = manager.get("/services/web")["Spec"]["TaskTemplate"]["ContainerSpec"]
    assert container["Image"] == pin_local_image(manager, "web:1")
    wait_for_https(swarm, HOST, pebble.root)


def test_every_node_answers_challenges_and_a_new_leader_does_not_order_again(
    swarm, manager, pebble
):
    names = [f"{host.hostname}.example.com" for host in swarm]
    for name, host in zip(names, swarm, strict=True):
        pebble.resolve(name, host.address)
    before = pebble.orders()

    create_acme_service(manager, names)

    for name in names:
        wait_for_https(swarm, name, pebble.root)
    assert pebble.orders() == before + 3
    plain = get(host_netns(manager), swarm[1].address, 80, "/a?b", {"Host": names[0]})
    assert plain.headers["location"] == f"https://{names[0]}/a?b"

    leader = leader_of(swarm)
    others = [host for host in swarm if host is not leader]
    leader.crash()
    leader_of(others)
    leader.revive()
    wait_for_managers(others[0], MANAGERS)
    for host in swarm:
        wait_for_node_state(others[0], host, "Ready")
    # The new name's certificate shows that the new leader has looked at all names.
    pebble.resolve("new.example.com", others[0].address)
    hosts = ",".join([*names, "new.example.com"])
    others[0].docker("service", "update", "-d", "--label-add", f"skep.http.host={hosts}", "web")

    wait_for_https(swarm, "new.example.com", pebble.root)
    assert pebble.orders() == before + 4
    for host in swarm:
        routes = host.get("/cluster/gateway")["Routes"]
        assert [(r["Certificate"], bool(r["ExpiresAt"])) for r in routes] == [("acme", True)] * 4


def test_certificate_from_a_secret_is_rotated_without_touching_tasks(swarm, manager):
    home = shell.home(manager)
    first, second = make_certificate(HOST), make_certificate(HOST)
    (home / "fullchain.pem").write_bytes(first.chain)
    (home / "privkey.pem").write_bytes(first.key)
    shell.run(manager, example("dns-and-https.md", "certificate-secret"))
    http = f"{{port: 80, host: {HOST}, certificate: shop-tls}}"
    compose = f"name: shop\nservices: {{web: {{image: 'web:1', x-skep: {{http: {http}}}}}}}"
    Project(manager, compose).run("skep deploy")
    wait_for_https(swarm, HOST, home / "fullchain.pem")
    tasks = [task["ID"] for task in running_tasks(manager, "shop_web")]

    (home / "privkey.pem").write_bytes(second.key)
    refusal = shell.run(manager, example("dns-and-https.md", "certificate-rotation"), 1)
    assert "does not match the certificate" in refusal
    (home / "fullchain.pem").write_bytes(second.chain)
    rotation = shell.run(manager, example("dns-and-https.md", "certificate-rotation"))

    assert "it goes to shop_web" in rotation
    wait_for_https(swarm, HOST, home / "fullchain.pem")
    assert [task["ID"] for task in running_tasks(manager, "shop_web")] == tasks
    assert "in use" in manager.docker("secret", "rm", "shop-tls", check=False).stderr
    columns = manager.skep("gateway", "status", check=False).splitlines()[1].split()
    assert columns[:5] == [HOST, "shop_web", "80", "secret", "shop-tls"]


def test_old_certificate_is_served_and_doctor_warns_while_the_ca_is_down(swarm, manager, pebble):
    """Must run last, because it stops the CA."""
    create_acme_service(manager, [HOST])
    wait_for_https(swarm, HOST, pebble.root)
    wait_for_problems(swarm, 0)

    pebble.stop()
    # Another directory makes a renewal due immediately.
    manager.skep("cluster", "label", f"skep.acme.directory={pebble.directory}?again")

    wait_for_problems(swarm, 1)
    warnings = swarm[1].skep("doctor", check=False)
    assert f"gateway: the certificate of {HOST} expires at" in warnings
    assert "its renewal failed: cannot reach" in warnings
    for host in swarm:
        assert fetch(manager, host, HOST, pebble.root)["headers"]["x-forwarded-proto"] == "https"
        assert "PRIVATE KEY" not in host.log.read_text()
