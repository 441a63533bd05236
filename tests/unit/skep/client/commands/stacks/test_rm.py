"""`skep stack rm` reports what it could not remove or wait for, against a scripted daemon."""

from __future__ import annotations

from tests.unit.skep.client.commands.scripted_daemon import run_scripted
from tests.unit.skep.client.commands.services.samples import nodes, task, tasks
from tests.unit.skep.client.deploy.harness import NOT_FOUND, status

NONE = (200, [])
WEB = (200, [{"ID": "s", "Spec": {"Name": "shop_web"}}])
# An older standalone manager also lists the networks that the filter excludes.
NETWORK = (
    200,
    [
        {"Id": "i", "Name": "ingress"},
        {"Id": "n", "Labels": {"com.docker.stack.namespace": "shop"}, "Name": "shop_default"},
    ],
)
REMOVE_WEB = [WEB, WEB, (200, {}), NONE, NONE]
"""The responses up to the list of networks."""


def remove(*responses, settings=NOT_FOUND) -> int:
    return run_scripted([settings, *responses], "stack", "rm", "shop")


def test_preview_is_removed_by_the_managers_and_what_stays_is_named(capsys) -> None:
    preview = 200, {"Environment": {"Name": "pr-12", "TTL": 1}}
    waiting, left = {"Waiting": "its tasks"}, {"Objects": ["volume shop_rows"], "Nodes": ["node1"]}

    assert remove((200, waiting), (200, waiting), (200, left), settings=preview) == 0
    output = capsys.readouterr()
    assert "Keeping volume shop_rows" in output.out
    assert "node node1 was down" in output.err


def test_unfinished_copy_is_not_said_to_stay(capsys) -> None:
    container = {"Mounts": [{"Type": "volume", "Source": "shop_rows"}]}
    spec = {"Name": "shop_db", "TaskTemplate": {"ContainerSpec": container}}
    service = 200, [{"ID": "s", "Spec": spec}]
    volume = {"Name": "shop_rows", "Target": "/", "IsReadOnly": False, "Placement": "home"}
    volume |= {"Home": "node1", "Nodes": [], "NodeCount": 0, "IsUnfilled": True}
    volumes = 200, {"Volumes": [volume], "Hazards": []}

    assert remove(service, volumes, service, (200, {}), *[NONE] * 6) == 0
    assert capsys.readouterr().out.splitlines()[1:] == ["Discarding the unfinished copy shop_rows"]


def test_missing_stack_is_no_error(capsys) -> None:
    assert remove(NONE, NOT_FOUND, NONE) == 0
    assert tuple(capsys.readouterr()) == ("", "Nothing found in stack: shop\n")


def test_first_deploy_without_services_is_not_reported_as_removed(capsys) -> None:
    assert remove(NONE, status("deploying")) == 1
    assert "skep stack rollback shop" in capsys.readouterr().err


def test_network_in_use_fails_the_removal(capsys) -> None:
    assert remove(*REMOVE_WEB, NETWORK, (400, {"message": "in use"}), NONE) == 1
    assert capsys.readouterr().err.endswith("completely:\n  network shop_default: in use\n")


def test_service_that_stays_keeps_the_other_objects(capsys) -> None:
    assert remove(WEB, WEB, (403, {"message": "denied"}), NONE) == 1
    assert capsys.readouterr().out == "Removing service shop_web\n"


def test_wait_names_a_node_that_is_down(capsys) -> None:
    stopping = [tasks(task("a", 1, desired="remove")), NONE]

    assert remove(*REMOVE_WEB, NONE, NONE, *stopping, nodes("ready"), *stopping, nodes("down")) == 0
    assert "node node1 is down" in capsys.readouterr().err


def test_stack_that_is_deployed_again_fails_the_wait(capsys) -> None:
    assert remove(*REMOVE_WEB, NONE, NONE, NONE, WEB) == 1
    assert "has services again" in capsys.readouterr().err


def test_stack_of_another_scope_is_not_reported_as_missing(capsys) -> None:
    assert remove(NONE, (403, {"message": "permission denied"}), NONE) == 1
    assert capsys.readouterr().err == "skep stack rm: permission denied\n"


def test_networks_are_removed_without_the_right_to_inspect_the_stack() -> None:
    denied = 403, {"message": "permission denied"}

    assert remove(NONE, denied, NONE, NONE, NONE, NETWORK, (200, {}), NONE) == 0


def test_name_of_an_environment_gets_a_hint_at_its_stack(capsys) -> None:
    stacks = (
        200,
        [{"Name": "mall-shop", "Revision": None, "Services": [], "Environment": {"Name": "shop"}}],
    )

    assert remove(NONE, NOT_FOUND, *4 * [NONE], stacks, NONE) == 0
    assert "did you mean `skep stack rm mall-shop`?" in capsys.readouterr().err


def test_failed_first_deploy_loses_its_history(capsys) -> None:
    assert remove(NONE, status("rolled_back"), (200, {}), NONE) == 0
    assert tuple(capsys.readouterr()) == ("Removing the history of shop\n", "")


def test_history_that_an_older_manager_keeps_is_only_a_warning(capsys) -> None:
    assert remove(NONE, status("rolled_back"), NOT_FOUND, NONE) == 0
    assert "history of shop stays: the managers need release 0.6.0" in capsys.readouterr().err


def test_data_of_a_group_stays_in_one_line(capsys) -> None:
    labels = {"skep.stateful": "true", "skep.replication.primary": "is-primary"}
    spec = {"Name": "shop_db", "Labels": labels}
    service = 200, [{"ID": "s", "Spec": spec}]
    claims = [
        {"Name": f"shop_db.{n}", "Service": "shop_db", "Slot": n, "State": "unused"}
        | {"NodeID": f"n{n}", "Hostname": f"node{n}", "Volumes": [f"rows-{n}", f"state-{n}"]}
        for n in (1, 2)
    ]

    assert remove(service, service, (200, {}), *[NONE] * 3, (200, claims), NONE) == 0
    assert capsys.readouterr().out.splitlines()[1:] == [
        "Keeping the data of shop_db on node1, node2 for a later deploy. To discard it, run "
        "`skep volume rm rows-1 rows-2 state-1 state-2`."
    ]
