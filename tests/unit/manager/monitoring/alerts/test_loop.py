"""A webhook hears once of a problem's start and once of its end."""

from contextlib import closing

import pytest
from msgspec.structs import replace

from manager.monitoring.alerts.core.outbox import ALERT_OUTBOX, check_deliveries
from manager.monitoring.alerts.core.queue import BURST, MAX_ALERTS_PER_LEVEL
from manager.monitoring.alerts.loop import AlertLoop
from manager.reporting.finding import FindingSubject
from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficProblem, TrafficVerdicts
from manager.rollouts.notifications.loop import NotificationLoop
from manager.services.create import create_service
from manager.services.remove import remove_service
from skep.api.errors import InvalidArgument
from skep.api.types.containers import Mount
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.overview import FindingLevel as Level
from tests.stateful.cluster import Cluster
from tests.stateful.specs import KINDS, with_container

RECEIVER = "http://receiver"
TEAM = "http://team"


def finding(reason="crash-loop", name="web", kind="service", level=Level.ERROR, message="broken"):
    return FindingSubject(kind, name).report(level, reason, message, "skep status")


class AlertedCluster(Cluster):
    """A cluster whose checks return the findings that the test sets."""

    def __init__(self):
        super().__init__()
        self.findings, self.check_count, self.requests = [], 0, []
        self._start_alerts()

    def _start_alerts(self):
        async def run_checks():
            self.check_count += 1
            return self.findings, 0.0

        async def start():
            leader._spawn(AlertLoop(leader.store, self.clock, run_checks, self.verdicts).run())
            sender = NotificationLoop(leader.store, self.clock, leader.metrics, ALERT_OUTBOX)
            leader._spawn(sender.run())

        leader, self.verdicts = self.leader, TrafficVerdicts()
        self.call(start())

    def change_leader(self):
        self.replace_leader(1, from_snapshot=True)
        self._start_alerts()

    def subscribe(self):
        self.call(self.leader.set_labels({"skep.notify": RECEIVER}))

    def create(self, name, labels, kind="plain"):
        self.call(create_service(self.env, replace(KINDS[kind], Name=name, Labels=labels)))
        return self.view.services.find(name=name).id

    def show(self, *findings, duration_s=120):
        self.findings = list(findings)
        for _ in range(0, duration_s, 5):
            self.wait(5)
            self.requests += self.leader.metrics.notifications
            self.leader.metrics.notifications.clear()

    def list_events(self, address=RECEIVER, field="Name"):
        bodies = [body for url, body in self.requests if url == address]
        return [(n["Event"], n[field]) for body in bodies for n in body["Notifications"]]


@pytest.fixture
def cluster():
    with closing(AlertedCluster()) as cluster:
        yield cluster


def test_start_and_end_are_sent_once_across_leaders_and_changing_reasons(cluster):
    cluster.subscribe()
    for reason in ("exited", "crash-loop", "unhealthy"):
        cluster.show(finding(reason))
        cluster.change_leader()
        cluster.show(duration_s=40)  # a new leader lacks the nodes' reports at first
    cluster.show()

    assert cluster.list_events() == [("problem", "web"), ("resolved", "web")]
    assert len({id_ for _, id_ in cluster.list_events(field="Problem")}) == 1


def test_new_leader_sends_what_its_predecessor_could_not(cluster):
    cluster.subscribe()
    cluster.leader.metrics.hanging.add(RECEIVER)
    cluster.show(finding())
    cluster.show()
    cluster.leader.metrics.hanging.clear()

    cluster.change_leader()
    cluster.show()

    assert cluster.list_events() == [("problem", "web"), ("resolved", "web")]


def test_brief_problem_and_change_in_progress_send_nothing(cluster):
    cluster.subscribe()
    cluster.show(finding(), duration_s=5)
    cluster.show(finding("updating", level=Level.PROGRESS))

    assert (cluster.requests, [*cluster.view.alert_queues]) == ([], [])


def test_flapping_problem_is_sent_three_times_at_most(cluster):
    cluster.subscribe()
    for _ in range(10):
        cluster.show(finding(), duration_s=30)
        cluster.show(duration_s=90)
    cluster.show(duration_s=660)

    assert [event for event, _ in cluster.list_events()] == 3 * ["problem", "resolved"]


def test_flapping_problem_is_sent_again_if_another_change_came_before_it(cluster):
    cluster.subscribe()
    for number, change in enumerate(5 * ["a deploy"] + 2 * ["a rotation"]):
        cluster.show(replace(finding(), After=f"{change}, {number} s earlier"), duration_s=30)
        cluster.show(duration_s=90)

    causes = [after for event, after in cluster.list_events(field="After") if event == "problem"]
    assert causes[2:] == ["a deploy, 2 s earlier", "a rotation, 5 s earlier"]


def test_new_leader_sends_a_flapping_problem_that_returns_after_another_change(cluster):
    cluster.subscribe()
    for _ in range(3):
        cluster.show(replace(finding(), After="a deploy, 1 s earlier"), duration_s=30)
        cluster.show(duration_s=90)
    cluster.change_leader()
    cluster.show(duration_s=90)

    cluster.show(replace(finding(), After="a rotation, 2 s earlier"), duration_s=30)

    assert cluster.list_events(field="After")[-1] == ("problem", "a rotation, 2 s earlier")


def test_new_leader_that_blames_another_change_does_not_repeat_a_lasting_problem(cluster):
    cluster.subscribe()
    cluster.show(replace(finding(), After="a deploy, 1 s earlier"))
    cluster.change_leader()
    cluster.show(duration_s=20)

    cluster.show(replace(finding(), After="a rotation, 2 s earlier"))

    assert cluster.list_events() == [("problem", "web")]


@pytest.mark.parametrize(
    ("change", "events"),
    [("a deploy", ["problem"]), ("a fix", ["problem", "resolved", "problem"])],
)
def test_errors_that_return_soon_are_sent_again_after_another_change(cluster, change, events):
    cluster.subscribe()
    cluster.show(replace(finding(ERROR_RATE), After="a deploy, 1 s earlier"))
    cluster.show(duration_s=15)

    cluster.show(replace(finding(ERROR_RATE), After=f"{change}, 9 s earlier"))

    assert [event for event, _ in cluster.list_events()] == events


def test_warning_that_becomes_an_error_is_sent_once_more(cluster):
    cluster.subscribe()
    for level in (Level.WARNING, Level.ERROR, Level.WARNING, Level.ERROR):
        cluster.show(finding("backup-failed", "rows", "volume", level), duration_s=40)

    assert cluster.list_events(field="Level") == [("problem", "warning"), ("escalated", "error")]


def test_second_failed_deploy_does_not_hide_behind_the_first(cluster):
    cluster.subscribe()
    for message in ("revision 2", "revision 3"):
        cluster.show(finding("deploy-rolled-back", "shop", "stack", Level.WARNING, message))

    assert ("problem", "revision 3") in cluster.list_events(field="Message")


def test_problems_that_begin_together_share_a_request(cluster):
    cluster.subscribe()
    cluster.show(*(finding(name=f"web{number}") for number in range(30)))

    [(_, body)] = cluster.requests
    assert len(body["Notifications"]) == 30
    assert body["Message"].endswith("and 10 more: see `skep status`")


def test_steady_stream_of_problems_is_limited_to_a_request_a_minute_and_loses_none(cluster):
    cluster.subscribe()
    findings = [finding(name=f"web{number}") for number in range(60)]
    for count in range(1, 61):
        cluster.show(*findings[:count], duration_s=5)
    cluster.show(*findings)

    assert len(cluster.requests) <= 2 * BURST + 5
    assert cluster.list_events() == [("problem", f.Name) for f in findings]


def test_too_many_warnings_are_named_and_hide_no_error(cluster):
    cluster.subscribe()
    warnings = [finding(name=f"web{number}", level=Level.WARNING) for number in range(500)]
    cluster.show(*warnings)
    cluster.show(finding(name="db"), *warnings)

    events = cluster.list_events(field="Reason")
    assert len(events) == MAX_ALERTS_PER_LEVEL + 2
    assert events[-2:] == [("problem", "too-many-problems"), ("problem", "crash-loop")]


def test_failed_check_ends_no_alert(cluster):
    cluster.subscribe()
    cluster.show(finding())
    cluster.show(finding("check-failed", "", "cluster", Level.WARNING))

    assert cluster.list_events() == [("problem", "web"), ("problem", "")]


def test_error_rate_is_sent_at_once_and_a_new_leader_waits_for_requests(cluster):
    cluster.subscribe()
    service_id = cluster.create("web", {})
    cluster.show(duration_s=5)
    cluster.wait(1)
    cluster.findings = [finding(ERROR_RATE)]
    problem = TrafficProblem(reason=ERROR_RATE, level=Level.ERROR, started_ns=0, message="")

    async def judge(*problems):
        cluster.verdicts.put(service_id, problems, frozenset({ERROR_RATE}))

    cluster.call(judge(problem))
    cluster.wait(0.5)
    assert len(cluster.leader.metrics.notifications) == 1

    cluster.show(finding(ERROR_RATE))
    cluster.change_leader()
    cluster.show(duration_s=300)
    assert cluster.list_events() == [("problem", "web")]

    cluster.call(judge())
    cluster.show(duration_s=10)
    assert cluster.list_events() == [("problem", "web"), ("resolved", "web")]


def test_without_the_label_no_check_runs(cluster):
    cluster.call(cluster.leader.set_labels({"skep.rollout.notify": RECEIVER}))
    cluster.show(finding())

    assert (cluster.requests, cluster.check_count) == ([], 0)


def test_refused_request_is_a_finding_until_it_is_delivered(cluster):
    def list_reasons(**rights):
        return [f.Reason for f in check_deliveries(cluster.view, **rights)]

    cluster.subscribe()
    cluster.leader.metrics.notify_errors.append(InvalidArgument("status 404"))
    cluster.show(finding(), duration_s=30)
    assert cluster.requests == []
    assert list_reasons(has_cluster_wide_access=True) == ["notification-failed"]
    assert list_reasons(has_cluster_wide_access=False) == []

    cluster.show(finding())

    assert cluster.list_events() == [("problem", "web")]
    assert list_reasons(has_cluster_wide_access=True) == []


def test_service_with_its_own_webhook_gets_only_its_own_problems(cluster):
    cluster.subscribe()
    labels = {"skep.notify": TEAM, NAMESPACE_LABEL: "shop"}
    stateful = {"skep.stateful": "true", "skep.backup.keep": "7"}
    cluster.create("shop_db", labels | stateful, "stateful")
    cluster.create("shop_web", labels)
    cluster.create("noisy", {"skep.notify": "off"})
    own = [finding(name="shop_db"), finding(name="shop_web")]
    own += [finding("rollback-failed", "shop", "stack")]
    own += [replace(finding("backup-late", "data-1", "volume"), Stack="shop")]
    others = [finding(name="blog"), finding("node-down", "shop_web", "node")]

    cluster.show(*own, *others, finding(name="noisy"))

    assert cluster.list_events(TEAM) == [("problem", f.Name) for f in own]
    assert cluster.list_events() == [("problem", f.Name) for f in others]
    assert len(cluster.requests) == 2


def test_removed_service_ends_its_problem_through_another_of_its_stack(cluster):
    labels = {"skep.notify": TEAM, NAMESPACE_LABEL: "shop"}
    ids = {cluster.create(name, labels): name for name in ("shop_db", "shop_web")}
    name = ids[min(ids)]
    cluster.show(finding(name=name))

    cluster.call(remove_service(cluster.env, name))
    cluster.show()

    assert cluster.list_events(TEAM) == [("problem", name), ("resolved", name)]


@pytest.mark.parametrize(
    ("kind", "name", "prefix"),
    [("service", "web", ""), ("stack", "shop", "web.1: "), ("volume", "rows", "")],
)
def test_message_lacks_the_private_values_of_its_services(cluster, kind, name, prefix):
    mounts = [Mount(Type="volume", Source="rows", Target="/rows")]
    spec = with_container(KINDS["plain"], Env=["DOOR=sesame-4711"], Mounts=mounts)
    cluster.call(create_service(cluster.env, replace(spec, Name="web")))
    cluster.subscribe()

    cluster.show(finding(name=name, kind=kind, message=f"{prefix}cannot use sesame-4711"))

    assert cluster.list_events(field="Message") == [("problem", f"{prefix}cannot use (hidden)")]


def test_slack_gets_escaped_text_without_credentials_or_output(cluster):
    cluster.call(cluster.leader.set_labels({"skep.notify": "https://hooks.slack.com/team"}))
    problem = finding(message="<!channel> https://user:s3cret@host/")
    cluster.show(replace(problem, Output=["password=hunter2"]))

    [(_, body)] = cluster.requests
    assert body["text"].startswith("error: service web: &lt;!channel&gt; https://")
    assert "s3cret" not in body["text"]
    assert "hunter2" not in body["text"]
