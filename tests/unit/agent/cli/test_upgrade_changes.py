"""`skep upgrade --check` names the changes of behaviour, and the services that they affect."""

from __future__ import annotations

import msgspec
import pytest

from agent.cli.upgrade_changes import CompatibilityInfo, check_behavior_changes
from skep.api.behavior_changes import v0_3, v0_4, v0_5
from skep.api.behavior_changes.table import CHANGES
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.types.services import Service
from skep.client.machines.upgrade.core.survey import merge_reports

OLD = CompatibilityLevel.V0_2
TRAEFIK = {"traefik.enable": "true", "traefik.http.services.a.loadbalancer.server.port": "80"}


def service(name: str, container: object = None, **fields: object) -> Service:
    template = {"ContainerSpec": container or {}}
    spec = {"Name": name, "TaskTemplate": template, "Mode": {"Replicated": {}}, **fields}
    return msgspec.convert({"ID": name, "Spec": spec}, Service)


def report(**fields: object) -> str:
    return "\n".join(
        finding.text for finding in check_behavior_changes(CompatibilityInfo(**fields))
    )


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
    plain = service("unaffected-service", {"Secrets": [{"File": {"Mode": 0o400}}, {"File": {}}]})

    text = report(level=OLD, services=[affected, plain])

    assert f"{change.after}. Affected: a.\n" in text
    assert "unaffected-service" not in text


def test_every_change_is_named_as_waiting_or_as_applied() -> None:
    waiting, _, applied = report(level=OLD, services=[]).partition("apply with the upgrade")

    for change in CHANGES:
        line = f"- {change.subject}. Old: {change.before}. New: {change.after}."
        assert line in (waiting if change.is_gated else applied)


def test_release_without_levels_keeps_nothing() -> None:
    text = report(level=OLD, target=CompatibilityLevel.V0_3, services=[])

    assert "skep compatibility set" not in text
    assert v0_3.ROLLOUT_STATES.after in text


def test_node_outside_a_swarm_gets_only_its_own_changes() -> None:
    text = report(level=OLD, is_in_swarm=False)

    assert v0_3.PRUNE_EXCLUSIONS.after in text
    assert v0_3.ROLLOUT_STATES.after not in text


def test_newest_level_has_no_changes_to_name() -> None:
    assert report(level=NEWEST_LEVEL, services=[]) == ""


def test_upgrade_from_the_third_release_names_each_correction() -> None:
    job = service("backup", Labels={"skep.schedule": "0 3 * * *"})

    text = report(level=NEWEST_LEVEL, running=CompatibilityLevel.V0_3, services=[job])

    corrections = [c for c in CHANGES if not c.is_gated and c.level is not CompatibilityLevel.V0_3]
    assert [change for change in corrections if change.after not in text] == []
    assert v0_3.SERVER_VERSION.after not in text
    assert f"{v0_4.FORCED_RUNS.after}. Affected: backup.\n" in text


def test_upgrade_from_the_fourth_release_names_only_later_corrections() -> None:
    text = report(level=CompatibilityLevel.V0_3, running=CompatibilityLevel.V0_4, services=[])

    assert v0_5.DEFAULTS_OF_NEW_STACKS.describe() in text.partition("corrections since 0.4.0")[2]
    assert v0_4.FORCED_RUNS.subject not in text


def test_downgrade_names_no_level_that_its_release_lacks() -> None:
    text = report(level=OLD, running=NEWEST_LEVEL, target=CompatibilityLevel.V0_4)

    assert "`skep compatibility set 0.4.0`" in text
    assert "apply with the upgrade" not in text


@pytest.mark.parametrize(
    ("level", "is_named"), [("0.2.0", True), ("0.3.0", True), ("0.4.0", False)]
)
def test_plan_of_a_cluster_upgrade_names_the_defaults_of_new_stacks(level, is_named) -> None:
    text = report(level=CompatibilityLevel(level), services=[])

    plan = "\n".join(merge_reports({"node1": text}))

    assert ("a new stack gets the defaults 0.3.0 unless" in plan) is is_named
