"""`skep doctor`: a probe that fails hides no other problem."""

from tests.unit.skep.client.commands.monitoring.samples import CLOSED, HEALTHY, report
from tests.unit.skep.client.commands.scripted_daemon import run_scripted

SWARM = {"LocalNodeState": "active", "ControlAvailable": True, "Error": "the disk is full"}
INFO = (200, {"DockerRootDir": "/on/another/machine", "Swarm": SWARM})


def test_failed_probes_are_listed_beside_the_other_problems(capsys):
    responses = [INFO, (503, {"message": "not a manager"}), (500, {"message": "no sandbox"})]
    responses += [(500, {"message": "no socket"})]

    assert run_scripted(responses, "doctor", "-q") == 1

    assert capsys.readouterr().out.splitlines() == [
        "swarm: the disk is full",
        "managers: the check failed: not a manager",
        "network: the check failed: no sandbox",
        "node: the check failed: no socket",
    ]


def test_networks_are_checked_although_the_manager_is_restarting(capsys):
    responses = [INFO, (503, {"message": "not a manager"}), (200, ["a tunnel is missing"]), HEALTHY]

    run_scripted(responses, "doctor", "-q")

    assert "network: a tunnel is missing" in capsys.readouterr().out.splitlines()


def test_failure_of_the_first_request_hides_no_problem(capsys):
    responses = [(500, {"message": "no sandbox"}), (200, []), report(("disk-full", "it is full"))]

    assert run_scripted(responses, "doctor", "-q") == 1

    assert capsys.readouterr().out.splitlines() == ["daemon: no sandbox", "disk-full: it is full"]


def test_network_doctor_fails_for_a_closed_tunnel_although_all_tables_match(capsys):
    responses = [(200, []), report(("path-blocked", CLOSED), ("disk-full", "it is full"))]

    assert run_scripted(responses, "network", "doctor") == 1

    assert capsys.readouterr().out.splitlines() == [CLOSED]


def test_manager_that_two_probes_miss_is_one_problem(capsys):
    info = 200, {"DockerRootDir": "/elsewhere", "Swarm": {**SWARM, "Error": ""}}
    members = [{"Hostname": "b", "IsReachable": False, "Address": "10.0.0.2:2377"}]
    unreachable = [
        ("manager-unreachable", f"this node cannot reach the manager at {address} (no answer)")
        for address in ("10.0.0.2:2377", "10.0.0.3:2377")
    ]
    responses = [info, (200, {"HasQuorum": False, "Members": members}), (200, [])]

    run_scripted([*responses, report(*unreachable)], "doctor", "-q")

    assert capsys.readouterr().out.splitlines()[1:] == [
        "manager b: it does not answer: start its daemon, or open TCP to 10.0.0.2:2377",
        "manager-unreachable: this node cannot reach the manager at 10.0.0.3:2377 (no answer)",
    ]


def test_warning_of_the_node_is_printed_and_fails_nothing(capsys):
    info = 200, {"DockerRootDir": "/elsewhere"}
    responses = [info, (200, []), report(("clock-offset", "it is behind"), level="warning")]

    assert run_scripted(responses, "doctor") == 0

    assert "clock-offset: it is behind" in capsys.readouterr().err
