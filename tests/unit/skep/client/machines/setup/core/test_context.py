"""The choice of a new cluster's context."""

import pytest

from skep.api.errors import Conflict, InvalidArgument
from skep.client.machines.setup.core.context import plan_context

_ADDRESS = "ssh://ann@node1/run/skep.sock"


def plan(hostname="node1", **fields):
    defaults = {"wanted_name": "", "existing": {}, "current": "default", "variables": {}}
    return plan_context(_ADDRESS, hostname, **{**defaults, "should_switch": True, **fields})


def test_context_of_another_cluster_keeps_its_name_and_the_switch_is_in_the_plan():
    context = plan(existing={"node1": "ssh://other"}, current="node1")

    assert list(context.describe()) == [
        f'create the Docker context "node1-2" for {_ADDRESS}',
        'make "node1-2" the current context, in place of "node1"',
    ]


def test_repeat_finds_its_context_under_any_name():
    assert list(plan(existing={"prod": _ADDRESS}, current="prod").describe()) == []


@pytest.mark.parametrize("hostname", ["a", "default"])
def test_host_name_that_docker_refuses_is_replaced(hostname):
    assert plan(hostname).name == "skep"


def test_name_that_the_user_gives_must_be_free_and_valid():
    with pytest.raises(Conflict, match="leads to another daemon"):
        plan(wanted_name="prod", existing={"prod": "ssh://other"})
    with pytest.raises(InvalidArgument):
        plan(wanted_name="my cluster")


@pytest.mark.parametrize("variable", ["DOCKER_HOST", "DOCKER_CONTEXT"])
def test_variable_that_would_override_the_context_is_refused(variable):
    with pytest.raises(Conflict, match=f"unset {variable}"):
        plan(variables={variable: "other"})

    assert plan(variables={variable: "other"}, should_switch=False).replaces == ""
