"""The entitlements of builds."""

from collections.abc import Mapping
from dataclasses import fields
from typing import Any

import pytest

from engine.builder.access.core.requirements import (
    COMMAND_RULES,
    LIMIT_RULES,
    OPTION_RULES,
    list_option_requirements,
    list_plan_requirements,
)
from engine.builder.plan.options import BuildOptions, StepLimits
from engine.builder.plan.steps import RunCommand
from skep.api.types.auth.access import Entitlement
from skep.api.types.containers import Ulimit
from tests.unit.engine.builder.plan.plans import image_config, make_plan

URL = "https://host.test/file"


def list_entitlements(text: str, **options: Any) -> set[Entitlement | None]:
    images = {"trigger": image_config(OnBuild=["RUN --security=insecure true"])}
    requirements = [
        *list_option_requirements(BuildOptions(**options)),
        *list_plan_requirements(make_plan(text, images, **options)),
    ]
    return {requirement.entitlement for requirement in requirements}


@pytest.mark.parametrize(
    ("spec", "rules"),
    [(BuildOptions, OPTION_RULES), (StepLimits, LIMIT_RULES), (RunCommand, COMMAND_RULES)],
)
def test_every_field_has_a_rule(spec: type, rules: Mapping[str, object]) -> None:
    assert set(rules) == {field.name for field in fields(spec)}


def test_ordinary_build_needs_no_entitlement() -> None:
    mounts = "--mount=type=cache,target=/c --mount=type=secret,id=s --mount=type=ssh"
    text = f"FROM base\nCOPY . .\nRUN --network=none {mounts} --mount=target=/b true\n"

    entitlements = list_entitlements(
        text, allow_host_network=True, allow_insecure=True, limits=StepLimits(memory_bytes=1 << 30)
    )

    assert entitlements == set()


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        ("FROM base\nRUN --security=insecure true", {}, Entitlement.PRIVILEGED),
        ("FROM base\nRUN --mount=type=cache,target=/dev true", {}, Entitlement.SECURITY_OPTIONS),
        ("FROM trigger", {}, Entitlement.PRIVILEGED),
        ("FROM base\nRUN --network=host true", {}, Entitlement.HOST_NAMESPACES),
        ("FROM base", {"network": "container:web"}, None),
        ("FROM base", {"network": "host"}, Entitlement.HOST_NAMESPACES),
        ("FROM base", {"limits": StepLimits(cgroup_parent="/")}, Entitlement.NO_LIMITS),
        ("FROM base", {"limits": StepLimits(ulimits=(("nofile", 1, -1),))}, Entitlement.NO_LIMITS),
        (f"FROM base\nADD {URL} /", {}, Entitlement.DAEMON_REQUESTS),
        (f"FROM base\nADD {URL}.git /", {}, Entitlement.DAEMON_REQUESTS),
        (
            "FROM base\nCOPY --from=x / /",
            {"named_contexts": {"x": URL}},
            Entitlement.DAEMON_REQUESTS,
        ),
        (
            "FROM base\nRUN --mount=from=x,target=/x true",
            {"named_contexts": {"x": URL}},
            Entitlement.DAEMON_REQUESTS,
        ),
    ],
)
def test_dangerous_build_needs_its_entitlement(
    text: str, options: dict[str, Any], expected: Entitlement | None
) -> None:
    assert list_entitlements(text, **options) == {expected}


def test_ulimit_needs_the_entitlement_only_above_the_daemons_default() -> None:
    options = BuildOptions(limits=StepLimits(ulimits=(("nofile", 1024, 1024),)))

    [requirement] = list_option_requirements(options, [Ulimit("nofile", 512, 512)])

    assert requirement.field == "--ulimit nofile above 512"
    assert list_option_requirements(options) == []
