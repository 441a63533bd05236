"""Time service operations, from the API request until the tasks run."""

from __future__ import annotations

import base64
import os
import secrets
import signal
import time

from bench.harness.swarm_service import running_service
from bench.harness.swarms import Swarm
from bench.swarm.measure import Case, Metric

REPLICAS = 100
_UPDATED = 20


def create(swarm: Swarm) -> tuple[float]:
    """Time the creation of a service with one replica."""
    start = time.perf_counter()
    with running_service(swarm, 1):
        return (time.perf_counter() - start,)


def scale(swarm: Swarm) -> tuple[float, float, float]:
    """Time scaling a service from 0 to 100 replicas, and back to 0.

    The third value is the CPU time of scaling up.
    """
    with running_service(swarm, 0) as service:
        start, used_s = time.perf_counter(), swarm.cpu_s()
        service.scale(REPLICAS)
        service.until(lambda: len(service.running()) == REPLICAS, REPLICAS)
        up_s, used_s = time.perf_counter() - start, swarm.cpu_s() - used_s
        start = time.perf_counter()
        service.scale(0)
        service.until(lambda: not service.tasks(), REPLICAS)
        return up_s, time.perf_counter() - start, used_s


def replace_killed(swarm: Swarm) -> tuple[float]:
    """Time the replacement of a task whose process is killed."""
    with running_service(swarm, 1) as service:
        (task,) = service.running()
        start = time.perf_counter()
        os.kill(task["Status"]["ContainerStatus"]["PID"], signal.SIGKILL)
        service.until_running(1, lambda candidate: candidate["ID"] == task["ID"])
        return (time.perf_counter() - start,)


def rolling_update(swarm: Swarm) -> tuple[float]:
    """Replace twenty tasks one after another."""
    with running_service(swarm, _UPDATED) as service:
        old = {task["ID"] for task in service.running()}
        start = time.perf_counter()
        service.update(lambda spec: spec["TaskTemplate"]["ContainerSpec"].update(Env=["A=1"]))
        service.until_running(_UPDATED, lambda candidate: candidate["ID"] in old)
        return (time.perf_counter() - start,)


def add_secret(swarm: Swarm) -> tuple[float]:
    """Time adding a secret to a service, until a task with the secret runs."""
    with running_service(swarm, 1) as service:
        name = f"key-{secrets.token_hex(4)}"
        data = base64.b64encode(b"hush").decode()
        secret = service.api.call("POST", "/secrets/create", {"Name": name, "Data": data})["ID"]
        target = {"Name": "key", "UID": "0", "GID": "0", "Mode": 0o444}
        reference = {"SecretID": secret, "SecretName": name, "File": target}
        (old,) = service.running()
        start = time.perf_counter()
        service.update(
            lambda spec: spec["TaskTemplate"]["ContainerSpec"].update(Secrets=[reference])
        )
        service.until_running(1, lambda candidate: candidate["ID"] == old["ID"])
        elapsed_s = time.perf_counter() - start
        (new,) = service.running()
        container = new["Status"]["ContainerStatus"]["ContainerID"]
        content = (
            swarm.host(new["NodeID"]).docker("exec", container, "cat", "/run/secrets/key").stdout
        )
        assert content == "hush", content
    swarm.manager.docker("secret", "rm", secret)
    return (elapsed_s,)


def _scale_metrics(topology: str) -> tuple[Metric, ...]:
    return (
        Metric(f"0 to {REPLICAS} replicas, {topology}", "s", max_ratio=0.3),
        Metric(f"{REPLICAS} replicas to 0, {topology}", "s", max_ratio=0.5),
        Metric("CPU time until all run", "s"),
    )


ONE_NODE = [
    Case(
        "create", (Metric("service to running", "s", max_value=0.3),), create, 5, needs_warmup=True
    ),
    Case("killed", (Metric("killed task replaced", "s", max_value=0.5),), replace_killed, 3),
    Case("secret", (Metric("secret readable in a new task", "s", max_value=0.8),), add_secret, 3),
    Case("scale-1", _scale_metrics("1 node"), scale, 1),
    Case(
        "rolling",
        (Metric(f"rolling update of {_UPDATED}", "s", max_ratio=0.25),),
        rolling_update,
        1,
    ),
]
SCALE_ON_THREE = Case("scale-3", _scale_metrics("3 nodes"), scale, 2, nodes=3)
