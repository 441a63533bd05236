"""Client libraries: each job in jobs/ prints its results."""

from __future__ import annotations

import json

from tests.clients.machine import IMAGE, JOBS, PROGRAMS, Machine

DOCKERFILE = f"FROM {IMAGE}\nRUN echo built >/built\n"
# Testcontainers would pull its reaper and a check image from Docker Hub.
OFFLINE = {"TESTCONTAINERS_RYUK_DISABLED": "true", "TESTCONTAINERS_CHECKS_DISABLE": "true"}


def run_node_job(machine: Machine, name: str) -> object:
    machine.write("Dockerfile", DOCKERFILE)
    modules = str(PROGRAMS / "node/node_modules")
    return json.loads(machine.run("node", JOBS / "node" / name, NODE_PATH=modules, **OFFLINE))


def test_testcontainers_for_java_runs_containers_on_a_network(machine: Machine) -> None:
    libraries, home = f"{PROGRAMS}/java/lib/*", f"-Duser.home={machine.home}"

    output = machine.run("java", "-cp", libraries, home, JOBS / "java/Jobs.java", **OFFLINE)

    assert output.split() == ["hello", "copied", "built", "3"]
    assert machine.docker("ps", "-aq") == ""


def test_testcontainers_for_node_runs_containers_on_a_network(machine: Machine) -> None:
    assert run_node_job(machine, "testcontainers.js") == {
        "page": "hello\n",
        "restarted": "hello\n",
        "copied": "copied\n",
        "built": "built\n",
        "exit": 3,
    }
    assert machine.docker("ps", "-aq") == ""


def test_dockerode_builds_pushes_and_runs(machine: Machine) -> None:
    assert run_node_job(machine, "dockerode.js") == {
        "builder1": [0, "built\r\n"],
        "builder2": [0, "built\r\n"],
        "exec": "in\nroot:x:0:\n",
        "hasStats": True,
        "services": ["dockerode"],
        "autoRemoved": [4] * 10,
    }


def test_mobys_go_client_runs_a_container_and_a_service(machine: Machine) -> None:
    assert json.loads(machine.run(PROGRAMS / "moby/program")) == {
        "images": 1,
        "conflict": True,
        "output": ["in\n", "err\n"],
        "exit": 3,
        "usage": 1,
        "events": ["start", "die", "destroy"],
        "notFound": True,
        "nodes": 1,
        "tasks": 1,
    }
