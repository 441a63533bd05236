"""Backups, restores and recoveries of a group of PostgreSQL. Each test leaves the group whole."""

import re

import pytest

from tests.integration.application.machines import Machine
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.swarm import create_swarm, wait_for_node_state
from tests.integration.failover.group import SERVICE, SLOTS, TIMEOUT_S, PostgresGroup
from tests.integration.failover.images import save_member_bases
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

VOLUME = "ledger_pgdata"


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    """Run members on the only manager and on two of its four workers."""
    with hosts_on_a_lan(5, Machine) as machines:
        create_swarm(machines, managers=1, heartbeat="3s")
        machines[0].docker("load", stdin=save_member_bases(), timeout_s=TIMEOUT_S)
        group = PostgresGroup(tmp_path_factory.mktemp("laptop"), machines)
        repository = f"RESTIC_REPOSITORY={tmp_path_factory.mktemp('backups')}\nRESTIC_PASSWORD=pw"
        group.run(f"echo '{repository}' | docker secret create backups -")
        group.run("skep cluster label skep.backup.repository=backups")
        for machine in machines[3:]:
            group.run(f"docker node update --availability pause {machine.hostname}")
        group.deploy()
        for machine in machines[3:]:
            group.run(f"docker node update --availability active {machine.hostname}")
        group.query(group.wait_until_whole()[0], "create table note as select 'first' as text")
        yield group


def read_states(group):
    """Return the members' roles by slot, as the manager has them, and note their homes."""
    manager, machines = group.machines[0], {machine.hostname: machine for machine in group.machines}
    nodes = {
        node["ID"]: node for node in manager.get("/nodes") if node["Status"]["State"] == "ready"
    }
    group.homes, states = {}, {}
    for task in running_tasks(manager, SERVICE):
        if (node := nodes.get(task["NodeID"])) and (status := task["Status"].get("Replication")):
            group.homes[task["Slot"]] = machines[node["Description"]["Hostname"]]
            states[task["Slot"]] = "synced" if status["IsSynced"] else status["Role"]
    return states


def find_primary(group):
    try:
        wait_until(lambda: "primary" in read_states(group).values(), "a primary", 120)
    except AssertionError as error:
        error.add_note(group.format_logs())
        raise
    return next(slot for slot, state in read_states(group).items() if state == "primary")


def write(group, text):
    group.query(find_primary(group), f"update note set text = '{text}'")


def read_all(group):
    return [group.query(slot, "table note")[0] for slot in SLOTS]


def check_whole(group, text):
    assert sorted(read_states(group).values()) == ["primary", "synced", "synced"]
    wait_until(lambda: read_all(group) == [text] * 3, f"{text} on all members")


def lead_from_a_worker(group):
    """Return the slots on workers, after the first one has become the primary."""
    primary = find_primary(group)
    slots = [slot for slot in SLOTS if group.homes[slot] is not group.machines[0]]
    if primary != slots[0]:
        candidate = f"SKEP_CANDIDATE_SLOT={slots[0]}", f"SKEP_CANDIDATE={SERVICE}-{slots[0]}"
        # The roles decide, since the command may time out before a slow promotion ends.
        group.exec(primary, "env", *candidate, "skep-member", "switchover", check=False)
    expected = dict.fromkeys(SLOTS, "synced") | {slots[0]: "primary"}
    wait_until(lambda: read_states(group) == expected, "the switchover", TIMEOUT_S)
    return slots


def lose(group, slots):
    machines = [group.homes[slot] for slot in slots]
    for machine in machines:
        machine.power_off()
    for machine in machines:
        wait_for_node_state(group.machines[0], machine, "down")
    return machines


def test_backup_passes_its_trial_and_replaces_the_whole_group(group):
    write(group, "saved")
    group.run(f"skep volume backup {VOLUME} && skep volume trial {VOLUME}")
    write(group, "mistake")

    output = group.run(f"skep volume restore {VOLUME} --replace")

    check_whole(group, "saved")
    group.run("skep status --strict")
    output += group.run("skep volume ls; skep volume homes; skep volume prune --dry-run")
    assert re.findall(rf"{VOLUME}-\d|db-state|db_replication", output) == []
    assert f"{VOLUME}-2" in group.run("skep volume ls --all")


def test_failed_restore_leaves_the_group_as_it_was(group):
    write(group, "kept")
    group.run("docker volume create blank")
    wait_until(
        lambda: (
            "blank"
            in group.run("skep volume adopt blank >/dev/null 2>&1 || true; skep volume homes")
        ),
        "the volume",
    )
    group.run("skep volume backup blank")

    output = group.run(f"skep volume restore blank --as {VOLUME} --replace", exit_code=1)

    assert "the old data is back" in output
    check_whole(group, "kept")


def test_group_is_backed_up_without_its_lost_primary_which_then_clones(group):
    [lost] = lose(group, lead_from_a_worker(group)[:1])
    write(group, "after the failover")
    group.run(f"skep volume backup {VOLUME}")
    write(group, "after the backup")

    group.run(f"skep node recover {lost.hostname}")

    check_whole(group, "after the backup")
    lost.start()
    wait_until(lambda: ".lost-" in lost.docker("volume", "ls").stdout, "the kept copy", TIMEOUT_S)


def test_standby_clones_again_on_its_own_node(group):
    write(group, "cloned")
    standby = max({*SLOTS} - {find_primary(group)})

    group.run(f"skep node recover --member {SERVICE}.{standby}")

    check_whole(group, "cloned")


def test_last_standby_rebuilds_the_group_only_on_request(group):
    slots = lead_from_a_worker(group)
    write(group, "survived")
    check_whole(group, "survived")
    lost = lose(group, slots)

    assert "may lack acknowledged writes" in group.run("skep node recover --all", exit_code=1)
    group.run(f"skep node recover --all --rebuild {SERVICE}")

    check_whole(group, "survived")
    for machine in lost:
        machine.start()
        wait_for_node_state(group.machines[0], machine, "ready")
    write(group, "rebuilt")
    check_whole(group, "rebuilt")
