"""A webhook hears once of a problem's start and once of its end."""

from msgspec.structs import replace

from manager.data.status.core.alerts import REDELIVERY_NS
from manager.data.status.core.findings import check_data
from manager.services.create import create_service
from skep.api.errors import InvalidArgument
from tests.stateful.specs import KINDS

RECEIVER = "http://receiver"


def subscribe(cluster, **labels):
    cluster.call(cluster.leader.set_labels({"skep.backup.notify": RECEIVER, **labels}))


def list_received(cluster, *fields):
    cluster.wait(30)
    bodies = (body for _, body in cluster.leader.metrics.notifications)
    return [tuple(body[field] for field in fields or ("Event", "Name")) for body in bodies]


def test_start_and_end_are_sent_once_across_leaders_and_repeated_failures(cluster):
    subscribe(cluster)
    for failures in (1, 2, 3, 0):
        cluster.record(failures=failures)
        cluster.wait(5)
        cluster.replace_leader(1, from_snapshot=failures == 2)

    assert list_received(cluster) == [("backup_problem", "rows"), ("backup_resolved", "rows")]
    assert [*cluster.view.alerts] == []


def test_new_leader_sends_what_its_predecessor_could_not(cluster):
    subscribe(cluster)
    cluster.leader.metrics.hanging.add(RECEIVER)
    for failures in (1, 0):
        cluster.record(failures=failures)
        cluster.wait(5)
    cluster.leader.metrics.hanging.clear()

    cluster.replace_leader(1, from_snapshot=True)

    assert list_received(cluster) == [("backup_problem", "rows"), ("backup_resolved", "rows")]


def test_late_backup_is_noticed_without_any_change(cluster):
    subscribe(cluster)
    cluster.record(schedule="* * * * *")
    cluster.wait(31 * 60)

    assert list_received(cluster, "Reason", "Command") == [
        ("backup-late", "skep volume backup rows")
    ]


def test_receiver_of_rollouts_gets_nothing_about_backups(cluster):
    cluster.call(cluster.leader.set_labels({"skep.rollout.notify": RECEIVER}))
    cluster.record(failures=1)

    assert (list_received(cluster), [*cluster.view.alerts]) == ([], [])


def test_refused_notification_is_a_finding_until_it_is_delivered(cluster):
    def list_reasons():
        return [finding.Reason for finding in check_data(cluster.view, cluster.now_ns)]

    subscribe(cluster)
    cluster.leader.metrics.notify_errors.append(InvalidArgument("status 404"))
    cluster.record(failures=1)
    assert list_received(cluster) == []
    assert list_reasons() == ["backup-failed", "notification-failed"]

    cluster.wait(REDELIVERY_NS / 1e9)

    assert list_received(cluster) == [("backup_problem", "rows")]
    assert list_reasons() == ["backup-failed"]


def test_service_with_its_own_webhook_gets_only_its_own_volumes(cluster):
    subscribe(cluster)
    labels = {"skep.stateful": "true", "skep.backup.notify": "https://hooks.slack.com/team"}
    spec = replace(KINDS["stateful"], Name="db", Labels=labels | {"skep.backup.keep": "7"})
    cluster.call(create_service(cluster.env, spec))
    cluster.record("data-1", failures=1, error="<!channel>")
    cluster.record("rows", failures=1)
    cluster.wait(5)

    bodies = dict(cluster.leader.metrics.notifications)

    assert bodies.pop(RECEIVER)["Name"] == "rows"
    [body] = bodies.values()
    assert body["text"].endswith(": &lt;!channel&gt;\n$ skep volume backup data-1")
