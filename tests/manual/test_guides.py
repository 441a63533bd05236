"""The compose files of the guides about releases, traffic and scaling, on the shared swarm."""

from __future__ import annotations

import os
import signal
from base64 import b64encode
from contextlib import closing

import pytest
import yaml

from tests.integration.cluster.gateway import load_web, needs_haproxy
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.proxies import (
    SYSTEM_VOLUMES,
    TRAEFIK,
    TRAEFIK_PORT,
    Site,
    needs_traefik,
)
from tests.integration.cluster.services import wait_for_tasks
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.manual.project import Project

pytestmark = [needs_hosts, needs_haproxy, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def manager(swarm: Cluster) -> Host:
    load_web(swarm)
    return swarm[0]


def log_in(password: str) -> dict[str, str]:
    return {"Authorization": "Basic " + b64encode(f"alice:{password}".encode()).decode()}


def wait_for_status(site: Site, status: int, **headers: str) -> None:
    site.wait_for(lambda responses: responses[-1].status == status, str(status), **headers)


def test_canary_is_aborted_and_promoted_and_a_bad_one_is_caught(manager: Host) -> None:
    site = Site(manager, 8080, "site")
    waits = {"10:1m": "10:1s", "bake: 2m": "bake: 1s"}
    visitors = {"10.199.0.11": manager.address, " &\n": " & echo $! >curl.pid\n"}
    with Project(manager, example("canary.md", "compose.yaml", waits)) as project:
        try:
            project.run("export no_proxy='*'\n" + example("canary.md", "canary", visitors))
            site.wait_for_versions("1", "2")

            rollback, deploy = example("canary.md", "abort").splitlines()
            project.run(rollback)
            site.wait_for_versions("1")
            project.run(deploy)
            assert manager.get("/services/site_web/rollout")["Share"] == 50
            project.run(example("canary.md", "promote"))
            site.wait_for_versions("2")

            assert "rollout aborted" in project.run(example("canary.md", "bad"), 1)
            site.wait_for_versions("2")
        finally:
            os.kill(int((project.folder / "curl.pid").read_text()), signal.SIGTERM)


def test_blue_green_switches_and_a_failed_smoke_test_rolls_back(manager: Host) -> None:
    site = Site(manager, 8080, "site")
    with Project(manager, example("blue-green.md", "compose.yaml")) as project:
        project.run(example("blue-green.md", "blue-green"))
        site.wait_for_versions("1")
        project.run("skep promote --detach")
        site.wait_for_versions("2")
        project.run("skep rollback")
        site.wait_for_versions("1")

        project.override(**yaml.safe_load(example("blue-green.md", "smoke"))["services"])
        project.run("VERSION=3 skep deploy --until-paused; skep promote --detach")
        site.wait_for_versions("3")
        project.run("skep rollout complete site_web; skep status --watch")

        closed_port = example("blue-green.md", "smoke", {"preview/": "preview:1/"})
        project.override(**yaml.safe_load(closed_port)["services"])
        output = project.run("VERSION=2 skep deploy", 1)
        assert "rollout aborted: smoke test" in output
        assert "Connection refused" in output
        assert "Connection refused" in project.run("skep logs smoke")
        site.wait_for_versions("3")


def test_site_is_protected_without_replacing_its_task(manager: Host) -> None:
    site, alice = Site(manager, 80, "example.com"), log_in("battery staple")
    with Project(manager, example("protect-a-site.md", "compose.yaml")) as project:

        def deploy(block: str) -> None:
            project.override(web=yaml.safe_load(block))
            project.run("skep deploy")

        project.run(example("protect-a-site.md", "password"))
        task = site.wait_for_versions("1", **log_in("correct horse")).echo["task"]
        change = {"-cbB": "-bB", "correct horse": "battery staple"}
        project.run(example("protect-a-site.md", "password", change))
        wait_for_status(site, 401, **log_in("correct horse"))

        deploy(example("protect-a-site.md", "maintenance"))
        wait_for_status(site, 503, **alice)
        deploy(example("protect-a-site.md", "maintenance", {"true": "false"}))
        assert site.wait_for_versions("1", **alice).echo["task"] == task

        deploy(example("protect-a-site.md", "addresses"))
        wait_for_status(site, 403, **alice)
        deploy(example("protect-a-site.md", "redirect"))
        wait_for_status(Site(manager, 80, "www.example.com"), 308)


def test_autoscaled_services_start_with_their_minimum_or_fallback(manager: Host) -> None:
    with Project(manager, example("scale-a-service.md", "cpu")) as project:
        more = example("scale-a-service.md", "requests", {"image: worker": "image: web:2"})
        project.override(**yaml.safe_load(more)["services"])

        output = project.run("skep deploy\n" + example("scale-a-service.md", "status"))

        assert "shop_api: replicas 1, min 1, max 10" in output
        Site(manager, 80, "shop.example.com").wait_for_versions("1")
        wait_for_tasks(manager, "shop_worker", 2)


@needs_traefik
def test_canary_gets_its_share_behind_traefik(manager: Host) -> None:
    site = Site(manager, TRAEFIK_PORT, "web.example.com")
    offline = "--global.checkNewVersion=false --global.sendAnonymousUsage=false"
    with Project(manager, example("own-proxy.md", "compose.yaml")) as project:
        project.override(
            traefik={
                "image": "busybox",
                "entrypoint": f"/traefik {offline} --providers.swarm.refreshSeconds=1s",
                "volumes": [*SYSTEM_VOLUMES, f"{TRAEFIK}:/traefik:ro"],
            }
        )

        project.run(example("own-proxy.md", "deploy"))

        site.wait_for_versions("1", "2")
        with closing(site.connect()) as connection:
            tally = connection.count(999, headers={"Host": site.name})
        assert tally.percent("2") == pytest.approx(7, abs=4.5)  # by task, it would be 25 %
