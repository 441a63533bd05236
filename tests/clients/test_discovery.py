"""Service discovery by Traefik, Prometheus and cAdvisor."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.clients.machine import IMAGE, PROGRAMS, WEB_SERVER, Machine
from tests.support.waiting import wait_until

# Answers with its host name on /, and with a metric on /metrics.
NAMED_SERVER = (IMAGE, "sh", "-c", f"hostname >/tmp/name; echo 'ok 1' >/tmp/metrics; {WEB_SERVER}")


def route_labels(name: str) -> list[str]:
    return [
        f"--label=traefik.http.routers.{name}.rule=Host(`{name}`)",
        f"--label=traefik.http.services.{name}.loadbalancer.server.port=80",
    ]


def test_traefik_in_a_container_routes_to_containers_and_tasks(machine: Machine) -> None:
    machine.docker("network", "create", "-d", "overlay", "--attachable", "proxy")
    machine.write("Dockerfile", f"FROM {IMAGE}\n")
    # The program may be linked dynamically, so the container gets this machine's libraries.
    machine.docker(
        "run", "-d", "--network=proxy", "-p8085:80", "--label=traefik.enable=false",
        f"-v{machine.host.socket}:/var/run/docker.sock", "-v/lib:/lib:ro", "-v/lib64:/lib64:ro",
        f"-v{PROGRAMS}/conda/env/bin/traefik:/traefik:ro", IMAGE, "/traefik",
        "--global.checkNewVersion=false", "--global.sendAnonymousUsage=false",
        "--entrypoints.web.address=:80", "--providers.providersThrottleDuration=100ms",
        "--providers.docker", "--providers.swarm", "--providers.swarm.refreshSeconds=1",
    )  # fmt: skip

    def wait_for_backends(route: str, names: set[str]) -> None:
        """Wait until a series of requests reaches exactly these backends."""
        url, host = f"http://{machine.host.address}:8085/name", f"-HHost: {route}"
        wait_until(
            lambda: {machine.fetch(url, host).strip() for _ in range(8)} == names,
            f"the backends {names} of {route}",
            90,
        )

    machine.docker("run", "-d", "--network=proxy", "-hbox", *route_labels("box"), *NAMED_SERVER)
    wait_for_backends("box", {"box"})

    create = ("service", "create", "-d", "--network=proxy", "--hostname=task{{.Task.Slot}}")
    machine.docker(*create, "--name=web", "--replicas=2", *route_labels("web"), *NAMED_SERVER)
    by_vip = "--label=traefik.swarm.lbswarm=true"
    machine.docker(*create, "--name=vip", by_vip, *route_labels("vip"), *NAMED_SERVER)
    wait_for_backends("web", {"task1", "task2"})
    wait_for_backends("vip", {"task1"})

    machine.docker("service", "scale", "-d", "web=3")
    wait_for_backends("web", {"task1", "task2", "task3"})


def test_prometheus_discovers_each_target_once(machine: Machine) -> None:
    machine.docker("run", "-d", "--name=box", "--expose=80", "--label=scrape=yes", *NAMED_SERVER)
    machine.docker(
        "run", "-d", "--network=host", "--expose=81", "--label=scrape=yes", IMAGE, "sleep", "999"
    )
    service = ("--name=web", "--replicas=2", "-p8086:80")
    machine.docker("service", "create", "-d", *service, *NAMED_SERVER)
    source = {"host": machine.host.url, "refresh_interval": "1s"}
    labelled = {"filters": [{"name": "label", "values": ["scrape"]}]}
    jobs = [
        {"job_name": "containers", "docker_sd_configs": [source | labelled]},
        *(
            {"job_name": role, "dockerswarm_sd_configs": [source | {"role": role}]}
            for role in ("nodes", "services", "tasks")
        ),
    ]
    # Swarm targets are only listed: this machine has no route to the addresses of an overlay.
    for job in jobs[1:]:
        job["relabel_configs"] = [{"action": "drop", "source_labels": ["job"]}]
    config = {"global": {"scrape_interval": "1s"}, "scrape_configs": jobs}
    machine.write("prometheus.yml", json.dumps(config))

    def targets() -> dict[str, list[str]]:
        body = machine.fetch("http://127.0.0.1:9090/api/v1/targets")
        result = json.loads(body)["data"] if body else {"activeTargets": [], "droppedTargets": []}
        by_job: dict[str, list[str]] = {}
        for target in (*result["activeTargets"], *result["droppedTargets"]):
            labels = target["discoveredLabels"]
            by_job.setdefault(labels["job"], []).append(labels["__address__"])
            if target.get("health") == "up":
                by_job.setdefault("up", []).append(labels["__address__"])
        return {job: sorted(addresses) for job, addresses in by_job.items()}

    def ingress_address(attachment: dict[str, Any]) -> str:
        return f"{(attachment.get('Addr') or attachment['Addresses'][0]).partition('/')[0]}:8086"

    wait_until(lambda: len(machine.docker("ps", "-q").split()) == 4, "the tasks", 60)
    box = machine.inspect("box")["NetworkSettings"]["Networks"]["bridge"]["IPAddress"]
    tasks = map(machine.inspect, machine.docker("service", "ps", "-q", "web").split())
    expected = {
        "containers": [f"{box}:80", "localhost"],
        "up": [f"{box}:80"],
        "nodes": [f"{machine.host.address}:80"],
        "services": [ingress_address(machine.inspect("web")["Endpoint"]["VirtualIPs"][0])],
        "tasks": sorted(ingress_address(task["NetworksAttachments"][0]) for task in tasks),
    }
    binary = PROGRAMS / "prometheus/tree/usr/bin/prometheus"
    flags = ("--config.file=prometheus.yml", "--storage.tsdb.path=data")

    with machine.serve(binary, *flags, "--web.listen-address=127.0.0.1:9090"):
        wait_until(lambda: targets().keys() == expected.keys(), "targets of each job", 90)
        assert targets() == expected


def cadvisor_command(machine: Machine, location: str) -> tuple[str, ...]:
    binary = str(PROGRAMS / "cadvisor/program")
    if location == "host":
        return binary, f"-docker={machine.host.url}"
    mounts = ["/:/rootfs", "/sys:/sys", f"{machine.host.socket}:/var/run/docker.sock"]
    if "--docker-paths" in machine.host.flags:
        mounts.append("/var/lib/docker/:/var/lib/docker")  # as in the usual monitoring stacks
    volumes = [f"-v{mount}:ro" for mount in mounts]
    return "docker", "run", "--cgroupns=host", *volumes, IMAGE, f"/rootfs{binary}"


@pytest.mark.parametrize("location", ["host", "container"])
def test_cadvisor_lists_containers_with_names_and_stats(machine: Machine, location: str) -> None:
    script = "dd if=/dev/zero of=/file bs=1M count=3; echo done; sleep 999"
    machine.docker(
        "run", "-d", "--name=box", "--label=team=web", "-m64m", IMAGE, "sh", "-c", script
    )
    wait_until(lambda: "done" in machine.docker("logs", "box"), "the container's file")
    containers: dict[str, Any] = {}

    def has_disk_usage(name: str) -> bool:
        lines = output.read_text().split("\n")[:-1]
        snapshot = json.loads(lines[-1]) if lines else None
        containers.update({item["aliases"][0]: item for item in (snapshot or {}).values()})
        stats = containers.get(name, {}).get("stats") or [{}]
        return any(disk["base_usage"] for disk in stats[-1].get("filesystem", []))

    # Without periodic searches, a new container must be recognized when its cgroup appears.
    command = (*cadvisor_command(machine, location), "-global_housekeeping_interval=1h")

    with machine.serve(*command) as output:
        wait_until(lambda: has_disk_usage("box"), "statistics of the running container", 90)
        machine.docker("run", "-d", "--name=later", IMAGE, "sleep", "999")
        wait_until(lambda: has_disk_usage("later"), "statistics of a new container", 90)

    spec, stats = containers["box"]["spec"], containers["box"]["stats"][-1]
    assert (spec["image"], spec["labels"]["team"]) == (IMAGE, "web")
    assert spec["memory"]["limit"] == 64 << 20
    assert stats["cpu"]["usage"]["total"] > 0
    assert stats["memory"]["usage"] > 0
    assert [interface["name"] for interface in stats["network"]["interfaces"]] == ["eth0"]
    assert stats["filesystem"][0]["base_usage"] == pytest.approx(3 << 20, rel=0.1)
