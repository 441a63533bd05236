"""`skep upgrade --check` names the changes of behaviour, and the services that they affect."""

from __future__ import annotations

import msgspec
import pytest

from agent.cli.upgrade_changes import CompatibilityInfo, check_behavior_changes
from skep.api.behavior_changes import v0_3, v0_4
from skep.api.behavior_changes.report import SEE_NOTES
from skep.api.behavior_changes.stored import StoredObjects
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.types.services import Service
from skep.client.machines.upgrade.core.survey import merge_reports

OLD = CompatibilityLevel.V0_2
TRAEFIK = {"traefik.enable": "true", "traefik.http.services.a.loadbalancer.server.port": "80"}


def service(name: str, container: object = None, **fields: object) -> Service:
    template = {"ContainerSpec": container or {}}
    spec = {"Name": name, "TaskTemplate": template, "Mode": {"Replicated": {}}, **fields}
    return msgspec.convert({"ID": name, "Spec": spec}, Service)


CANARY = service("web", Labels={"skep.rollout.strategy": "canary"})
JOB = service("backup", Labels={"skep.schedule": "0 3 * * *"})


def report(services: list[Service] | None = None, **fields: object) -> str:
    stored = None if services is None else StoredObjects(services=[x.Spec for x in services])
    findings = check_behavior_changes(CompatibilityInfo(stored=stored, **fields))
    return "\n".join(finding.text for finding in findings)


@pytest.mark.parametrize(
    ("change", "affected"),
    [
        (v0_3.ROLLOUT_STATES, service("a", Labels={"skep.rollout.strategy": "canary"})),
        (v0_3.FILE_MODE_ZERO, service("a", {"Secrets": [{"File": {"Mode": 0}}]})),
        (v0_3.MISTYPED_LABELS, service("a", Labels={"skep.scheduler": "foo"})),
        (v0_3.MISTYPED_LABELS, service("a", {"Labels": {"skep.rollout.strategy": "canary"}})),
        (v0_3.NEW_LABELS, service("a", Labels={"skep.stateful": "true"})),
        (v0_3.DRAIN_ORDER, service("a", EndpointSpec={"Ports": [{"TargetPort": 80}]})),
        (v0_3.TRAEFIK_DELAY, service("a", Labels=TRAEFIK)),
        (v0_3.DOCKER_SOCKET, service("a", {"Mounts": [{"Source": "/var/run/docker.sock"}]})),
    ],
)
def test_affected_services_are_named(change, affected: Service) -> None:
    with_files = service("b", {"Secrets": [{"File": {"Mode": 0o400}}, {"File": {}}]})

    text = report(level=OLD, services=[affected, with_files, service("unaffected-service")])

    assert f"{change.after}. Affected: a.\n" in text
    assert "unaffected-service" not in text


def test_change_is_named_as_waiting_or_as_applied() -> None:
    waiting, _, applied = report(level=OLD, services=[CANARY]).partition("apply with the upgrade")

    assert f"- {v0_3.ROLLOUT_STATES.describe()} Affected: web." in waiting
    assert f"- {v0_3.ROLLOUT_ENDPOINTS.describe()} Affected: web." in applied


def test_cluster_without_objects_gets_no_list_of_changes() -> None:
    lines = report(level=OLD, services=[]).splitlines()

    assert [line for line in lines if line.startswith("- ") or line.endswith(":")] == []
    assert lines[-1] == SEE_NOTES


def test_long_list_of_services_is_counted() -> None:
    jobs = [service(f"job{n:02}", Labels=JOB.Spec.Labels) for n in range(13)]

    assert ", job09 and 3 more.\n" in report(level=OLD, services=jobs)


def test_release_without_levels_keeps_nothing() -> None:
    text = report(level=OLD, target=CompatibilityLevel.V0_3, services=[CANARY])

    assert "skep compatibility set" not in text
    assert v0_3.ROLLOUT_STATES.after in text


def test_node_that_cannot_list_the_services_says_so() -> None:
    assert report(level=OLD).startswith("Run this on a manager with a quorum")


def test_node_outside_a_swarm_is_referred_to_the_notes() -> None:
    assert report(level=OLD, is_in_swarm=False) == SEE_NOTES


def test_newest_level_has_no_changes_to_name() -> None:
    assert report(level=NEWEST_LEVEL, services=[CANARY, JOB]) == ""


@pytest.mark.parametrize(("running", "is_named"), [("0.2.0", True), ("0.3.0", False)])
def test_upgrade_names_only_the_corrections_after_the_running_release(running, is_named) -> None:
    text = report(level=OLD, running=CompatibilityLevel(running), services=[CANARY])

    assert (v0_3.ROLLOUT_ENDPOINTS.describe() in text) is is_named


def test_scheduled_job_is_named() -> None:
    text = report(level=CompatibilityLevel.V0_3, services=[JOB])

    assert f"{v0_4.FORCED_RUNS.after}. Affected: backup.\n" in text


def test_downgrade_names_no_level_that_its_release_lacks() -> None:
    text = report(
        level=OLD, running=NEWEST_LEVEL, target=CompatibilityLevel.V0_4, services=[CANARY]
    )

    assert "`skep compatibility set 0.4.0`" in text
    assert "apply with the upgrade" not in text


def test_plan_of_a_cluster_upgrade_names_the_affected_services_once() -> None:
    manager, worker = report(level=OLD, services=[CANARY]), report(level=OLD)

    plan = list(merge_reports({"a": manager, "b": manager, "c": worker}))

    assert plan.count(f"- {v0_3.ROLLOUT_ENDPOINTS.describe()} Affected: web. [a, b]") == 1
    assert (plan.count(SEE_NOTES), plan[-1]) == (1, SEE_NOTES)


@pytest.mark.parametrize(
    ("level", "is_named"), [("0.2.0", True), ("0.3.0", True), ("0.4.0", False)]
)
def test_plan_of_a_cluster_upgrade_names_the_defaults_of_new_stacks(level, is_named) -> None:
    text = report(level=CompatibilityLevel(level), services=[])

    plan = "\n".join(merge_reports({"node1": text}))

    assert ("a new stack gets the defaults 0.3.0 unless" in plan) is is_named
