"""`skep doctor`: a probe that fails hides no other problem."""

from tests.unit.client.commands.scripted_daemon import run_scripted

SWARM = {"LocalNodeState": "active", "ControlAvailable": True, "Error": "the disk is full"}
INFO = (200, {"DockerRootDir": "/on/another/machine", "Swarm": SWARM})


def test_failed_probes_are_listed_beside_the_other_problems(capsys):
    responses = [INFO, (503, {"message": "not a manager"}), (500, {"message": "no sandbox"})]

    assert run_scripted(responses, "doctor", "-q") == 1

    assert capsys.readouterr().out.splitlines() == [
        "swarm: the disk is full",
        "managers: the check failed: not a manager",
        "network: the check failed: no sandbox",
    ]


def test_networks_are_checked_although_the_manager_is_restarting(capsys):
    responses = [INFO, (503, {"message": "not a manager"}), (200, ["a tunnel is missing"])]

    run_scripted(responses, "doctor", "-q")

    assert "network: a tunnel is missing" in capsys.readouterr().out.splitlines()
