"""The leader polls Vault, stores changes, and reports problems."""

from __future__ import annotations

from collections import Counter

import pytest
from msgspec.structs import replace

from manager.secrets.core.sync_problems import check_synced_secrets
from manager.secrets.kinds import SECRET
from manager.secrets.metrics import build_secret_gauges
from manager.secrets.operations import remove_object
from manager.secrets.queries import list_history
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import rotate_secret_or_config
from manager.secrets.vault.core.problems import check_unstable_secrets
from manager.services.update import roll_back_service, update_service
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.swarm.update import set_level
from manager.tasks.render import to_api
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import TaskSpec, TaskState
from skep.vault.core.values import UnusableValue
from skep.vault.errors import VaultSealed, VaultUnreachable
from tests.stateful import synced
from tests.stateful.cluster import Cluster
from tests.stateful.generated import deploy
from tests.stateful.specs import content_ids, with_container
from tests.stateful.synced import INTERVAL_S, PATH, build_spec, get_values, put_pair


def read_values(view: View, template: TaskSpec) -> dict[str, int]:
    ids = content_ids(template)
    return {name: int(view.secrets.require(ids[name]).spec.Data) for name in ids}


def list_running(cluster: Cluster) -> list[tuple[str, dict[str, int], str]]:
    """Return the id, the values and the displayed error of each running task."""
    view = cluster.view
    return [
        (
            task.id,
            read_values(view, task.spec),
            to_api(task, view).Status.Err,
        )
        for task in view.tasks
        if task.status.State is TaskState.RUNNING
    ]


def list_findings(cluster: Cluster) -> list[str]:
    return [f"{f.Level} {f.Name}: {f.Message}" for f in check_synced_secrets(cluster.view)]


def test_unchanged_value_writes_nothing_and_a_path_is_read_once(cluster: Cluster) -> None:
    version, vault = cluster.view.version, cluster.leader.vault
    vault.reads.clear()

    cluster.wait(20 * INTERVAL_S)

    assert cluster.view.version == version
    assert 20 <= len(vault.reads) <= 24


@pytest.mark.parametrize("offset_s", [0, 1.1, 2.2, 3.3, 4.4])
def test_change_arrives_within_the_interval(cluster: Cluster, offset_s: float) -> None:
    cluster.wait(offset_s)
    put_pair(cluster, 2)

    cluster.wait(INTERVAL_S)

    assert get_values(cluster) == [2, 2]


def test_owner_is_the_identity_that_reads_and_outlasts_a_sync(cluster: Cluster) -> None:
    def set_owners(tx: Transaction) -> None:
        for secret in tx.secrets:
            tx.secrets.update(replace(secret, owner="shop"))

    cluster.call(cluster.env.store.update(set_owners))
    cluster.wait(INTERVAL_S)
    cluster.leader.vault.reads.clear()
    put_pair(cluster, 2)

    cluster.wait(2 * INTERVAL_S)

    assert get_values(cluster) == [2, 2]
    assert {stack for _, stack, _ in cluster.leader.vault.reads} == {"shop"}
    assert {secret.owner for secret in cluster.view.secrets} == {"shop"}


def test_pair_reaches_the_service_in_one_update(cluster: Cluster) -> None:
    put_pair(cluster, 2)

    cluster.wait(60)

    (service,) = cluster.services
    assert [values for _, values, _ in list_running(cluster)] == [{"cert": 2, "key": 2}] * 2
    assert read_values(cluster.view, service.previous_spec.TaskTemplate) == {"cert": 1, "key": 1}
    assert [e.Cause for e in list_history(cluster.env, SECRET, "key")] == ["synced", "created"]


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        (None, f"Vault has no value at {PATH}"),
        ({}, "has no fields"),
        ({"cert": "2", "key": ""}, 'together with secret key: the field "key"'),
        ({"cert": "2"}, 'has no field "key"'),
        ({"cert": "2", "key": "2" * 512_000}, "a secret must have less than"),
    ],
)
def test_missing_value_changes_nothing_and_the_problem_clears(
    cluster: Cluster, fields: dict | None, reason: str
) -> None:
    before = list_running(cluster)
    cluster.leader.vault.values[PATH] = fields

    cluster.wait(INTERVAL_S)

    assert [task[:2] for task in list_running(cluster)] == [task[:2] for task in before]
    assert all(reason in error for _, _, error in list_running(cluster))
    assert reason in list_history(cluster.env, SECRET, "cert")[0].SyncProblem
    assert [finding.partition(":")[0] for finding in list_findings(cluster)] == [
        "error cert",
        "error key",
    ]
    put_pair(cluster, 1)
    cluster.wait(INTERVAL_S)
    assert (list_running(cluster), list_findings(cluster)) == (before, [])


def test_outage_of_many_secrets_is_one_write_and_outlasts_the_leader(cluster: Cluster) -> None:
    vault = cluster.leader.vault
    for number in range(50):
        vault.values[f"secret/{number}"] = {"a": "1"}
        deploy(cluster, build_spec(f"s{number}", path=f"secret/{number}", field="a"))
    version, vault.error = cluster.view.version, VaultSealed("Vault is sealed")

    cluster.wait(60)

    assert cluster.view.version == version + 1
    cluster.replace_leader(1, from_snapshot=True)
    cluster.wait(30)
    (gauge,) = (g for g in build_secret_gauges(cluster.view, 0) if "sync_failing" in g.name)
    assert [value for _, value in gauge.values] == [1.0] * 52
    assert list_findings(cluster) == [
        "error : Vault is sealed; not synced: cert, key, s0 and 49 more"
    ]
    assert {error for _, _, error in list_running(cluster)} == {
        "secret cert is not synced: Vault is sealed"
    }
    vault.error = None
    cluster.wait(INTERVAL_S)
    assert list_findings(cluster) == []


def test_one_lost_connection_is_not_reported(cluster: Cluster) -> None:
    version, vault = cluster.view.version, cluster.leader.vault
    vault.error = VaultUnreachable("cannot reach Vault")
    vault.reads.clear()
    while not vault.reads:
        cluster.wait(0.1)
    vault.error = None

    cluster.wait(30)

    assert cluster.view.version == version


def test_reads_are_spread_over_the_interval_after_an_election(cluster: Cluster) -> None:
    vault = cluster.leader.vault
    for number in range(200):
        vault.values[f"secret/{number}"] = {"a": "1"}
        deploy(cluster, build_spec(f"s{number}", path=f"secret/{number}", field="a", interval="1m"))
    cluster.replace_leader(1, from_snapshot=False)
    vault.reads.clear()

    cluster.wait(120)

    assert len({path for _, _, path in vault.reads}) == 201
    assert max(Counter(int(time_s) for time_s, _, _ in vault.reads).values()) <= 25


def test_removed_secret_is_no_longer_read_and_leaves_no_problem(cluster: Cluster) -> None:
    vault = cluster.leader.vault
    vault.values["secret/db"] = {"db": "1"}
    deploy(cluster, build_spec("db", path="secret/db"))
    del vault.values["secret/db"]
    cluster.wait(INTERVAL_S)
    assert len(cluster.view.sync_problems) == 1

    cluster.call(remove_object(cluster.env, SECRET, "db"))
    vault.reads.clear()
    cluster.wait(30)

    assert {path for _, _, path in vault.reads} == {PATH}
    assert len(cluster.view.sync_problems) == 0


def test_slow_response_does_not_undo_a_later_sync(cluster: Cluster) -> None:
    vault = cluster.leader.vault
    put_pair(cluster, 2)
    vault.delay_s, vault.reads = 3, []
    while not vault.reads:
        cluster.wait(0.1)
    put_pair(cluster, 3)
    vault.delay_s = 0.01

    cluster.call(rotate_secret_or_config(cluster.env, SECRET, "key", None, SYSTEM))
    cluster.wait(30)

    assert (get_values(cluster), len(list_history(cluster.env, SECRET, "key"))) == ([3, 3], 2)


def test_rollback_takes_the_pair_back_and_lasts_until_vault_changes(cluster: Cluster) -> None:
    put_pair(cluster, 2)
    cluster.wait(60)

    response = cluster.call(roll_back_secret_or_config(cluster.env, SECRET, "key", 0, SYSTEM))
    synced.check_pairs_match(cluster)
    cluster.replace_leader(1, from_snapshot=False)
    cluster.wait(60)

    assert response.Warnings == ["secret cert reads the same path, and went back too"]
    assert [task[1:] for task in list_running(cluster)] == [({"cert": 1, "key": 1}, "")] * 2
    assert list_findings(cluster)[0] == (
        "warning cert: not synced: version 2 was rolled back, but Vault still has its value"
    )
    cluster.leader.vault.values[PATH] = {"cert": "3", "key": "2"}
    cluster.wait(INTERVAL_S)
    assert (get_values(cluster), list_findings(cluster)) == ([3, 2], [])


def test_second_rollback_is_not_undone_either(cluster: Cluster) -> None:
    for number in (2, 3):
        put_pair(cluster, number)
        cluster.wait(INTERVAL_S)
    for version in (0, 1):
        cluster.call(roll_back_secret_or_config(cluster.env, SECRET, "key", version, SYSTEM))

    for number, expected in ((3, 1), (4, 4), (3, 3)):
        put_pair(cluster, number)
        cluster.wait(INTERVAL_S)

        assert get_values(cluster) == [expected] * 2


def test_sync_does_not_undo_the_rollback_of_a_service(cluster: Cluster) -> None:
    put_pair(cluster, 2)
    cluster.wait(60)
    (service,) = cluster.services

    cluster.call(roll_back_service(cluster.env, service.id, service.meta.version_index))
    cluster.wait(60)

    assert [values for _, values, _ in list_running(cluster)] == [{"cert": 1, "key": 1}] * 2


def test_sync_does_not_resume_a_paused_update_of_the_image(cluster: Cluster) -> None:
    (service,) = cluster.services
    before = list_running(cluster)
    cluster.crashing_images.add("broken")
    policy = UpdateConfig(Parallelism=1, Delay=10 * 10**9)
    broken = replace(with_container(service.spec, Image="broken"), UpdateConfig=policy)
    cluster.call(update_service(cluster.env, service.id, service.meta.version_index, broken))
    cluster.wait(60)
    (survivor,) = (task for task in list_running(cluster) if task in before)
    paused = cluster.services[0].update_status

    for number in (2, 3):
        put_pair(cluster, number)
        cluster.wait(60)

    (service,) = cluster.services
    assert survivor in list_running(cluster)
    assert (service.update_status, paused.State) == (paused, "paused")
    cluster.call(roll_back_service(cluster.env, service.id, service.meta.version_index))
    cluster.wait(60)
    assert [values for _, values, _ in list_running(cluster)] == [{"cert": 3, "key": 3}] * 2


def test_secret_that_returns_in_another_case_is_synced(cluster: Cluster) -> None:
    deploy(cluster, build_spec("Copy", field="key"))
    old = cluster.view.secrets.find(name="Copy")
    new = replace(old, id="new", spec=replace(old.spec, Name="copy"))
    cluster.call(
        cluster.env.store.update(lambda tx: (tx.secrets.remove(old.id), tx.secrets.create(new)))
    )
    put_pair(cluster, 2)

    cluster.wait(INTERVAL_S)

    assert cluster.view.secrets.find(name="copy").spec.Data == b"2"


def test_countdown_brings_the_next_read_forward(cluster: Cluster) -> None:
    vault = cluster.leader.vault
    vault.reread_s = 1
    cluster.wait(INTERVAL_S)

    put_pair(cluster, 2)
    cluster.wait(1.5)

    assert get_values(cluster) == [2, 2]


def test_path_that_changes_at_each_read_is_refused(cluster: Cluster) -> None:
    class Tokens(dict):
        def get(self, _path: str) -> dict[str, str]:
            return {"token": str(len(vault.reads))}

    vault = cluster.leader.vault
    vault.values, vault.is_stored = Tokens(), False

    with pytest.raises(UnusableValue, match=r"gives another value.*mode=leased"):
        deploy(cluster, build_spec("token", path="identity/oidc/token/api"))


def test_older_level_syncs_a_path_that_changes_at_each_read(cluster: Cluster) -> None:
    class Tokens(dict):
        def get(self, _path: str) -> dict[str, str]:
            return {"token": str(len(vault.reads))}

    cluster.call(set_level(cluster.env, CompatibilityLevel.V0_3))
    vault = cluster.leader.vault
    vault.values, vault.is_stored = Tokens(), False

    deploy(cluster, build_spec("token", path="identity/oidc/token/api"))

    assert cluster.view.secrets.find(name="token").spec.Data.isdigit()


def test_older_level_syncs_an_empty_nested_field(cluster: Cluster) -> None:
    cluster.leader.vault.values["secret/data/url"] = {"db": {"host": "db", "options": ""}}
    options = {"path": "secret/data/url", "template": "{{.db.host}}?{{.db.options}}"}
    secret = SecretSpec(Name="url", Driver=Driver("vault", options))
    with pytest.raises(UnusableValue, match="missing or empty"):
        deploy(cluster, secret)
    cluster.call(set_level(cluster.env, CompatibilityLevel.V0_3))

    deploy(cluster, secret)

    assert cluster.view.secrets.find(name="url").spec.Data == b"db?"


def test_secret_that_changes_at_each_read_is_reported_while_that_lasts(cluster: Cluster) -> None:
    for number in range(2, 27):
        put_pair(cluster, number)
        cluster.wait(1)
    now_ns = cluster.view.secrets.find(name="cert").meta.created_ns

    assert len([*check_unstable_secrets(cluster.view, now_ns)]) == 2
    assert [*check_unstable_secrets(cluster.view, now_ns + 2 * INTERVAL_S * 10**9)] == []
