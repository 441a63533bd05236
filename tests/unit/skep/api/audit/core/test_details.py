"""The details that a request's body adds to its record."""

from __future__ import annotations

from skep.api.access.request import Exchange
from skep.api.access.table import find_operation
from skep.api.audit.core.details import extract_details, find_requested_name
from skep.api.types.cluster.runs import OneOffRequest
from skep.api.types.deploys.stacks import StackDeployRequest, StackSpec


def test_one_off_task_is_recorded_with_its_command_but_not_its_variables() -> None:
    operation, _ = find_operation("POST", "/services/db/one-off")
    body = OneOffRequest(Entrypoint=["psql"], Cmd=["-l"], User="root", Env=["PASSWORD=hunter2"])

    details = extract_details(operation, Exchange(body=body))

    assert details == {"command": ["psql", "-l"], "as": "root"}


def test_repeated_argument_is_recorded_with_the_value_that_the_server_takes() -> None:
    update, _ = find_operation("POST", "/services/db/update")
    create, _ = find_operation("POST", "/containers/create")
    build, _ = find_operation("POST", "/build")

    assert extract_details(update, Exchange(query=b"rollback=&rollback=previous")) == {}
    assert find_requested_name(create, Exchange(query=b"name=a&name=b")) == "a"
    assert find_requested_name(build, Exchange(query=b"t=a&t=&t=b")) == "a,b"


def test_deploy_is_recorded_with_the_sources_of_its_data_and_images() -> None:
    operation, _ = find_operation("POST", "/stacks/copy/deploy")
    body = StackDeployRequest(Spec=StackSpec(Name="copy"), DataFrom="shop", PromotedFrom="staging")

    details = extract_details(operation, Exchange(body=body))

    assert details == {"data_from": "shop", "promoted_from": "staging"}
