"""Properties of the cluster's state. They read the objects, and avoid the manager's own logic."""

from __future__ import annotations

from math import ceil

from manager.secrets.kinds import SECRET
from manager.state.core.query import View
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.rollouts import AWAITING_PROMOTION
from skep.api.labels.secret_variables import parse_variables
from skep.api.types.tasks import LEASE_EXPIRING, TaskSpec, TaskState
from tests.stateful.cluster import NODES, Cluster
from tests.stateful.specs import CONTENTS, content_ids, content_versions, to_variable_name

S = TaskState


def rollout_of(view: View, service: Service) -> Rollout | None:
    """Return a service's rollout in progress."""
    rollout = view.rollouts.get(service.id)
    return None if rollout is None or rollout.is_finished else rollout


def stable_template(view: View, service: Service) -> TaskSpec | None:
    """Return the template of the old side of a rollout in progress."""
    rollout = rollout_of(view, service)
    if rollout is None:
        return None
    return view.revisions.require(f"{service.id}.{rollout.stable}").spec.TaskTemplate


def has_two_images(view: View, service: Service) -> bool:
    """Return whether a service is in a rollout from one image to another."""
    stable = stable_template(view, service)
    return stable is not None and image_of(stable) != image_of(service.spec.TaskTemplate)


def image_of(template: TaskSpec) -> str:
    return template.ContainerSpec.Image


def live_tasks(view: View, service: Service) -> list[Task]:
    """Return the tasks that run or will start."""
    tasks = view.tasks.by(service=service.id)
    return [t for t in tasks if t.desired_state <= S.COMPLETE and t.status.State <= S.RUNNING]


def check_references_exist(cluster: Cluster) -> None:
    """Check that the objects exist that running tasks and possible rollbacks need."""
    view = cluster.view
    for service in cluster.services:
        templates = [service.spec.TaskTemplate, *(task.spec for task in live_tasks(view, service))]
        templates += filter(None, [stable_template(view, service)])
        for template in templates:
            for name, content_id in content_ids(template).items():
                rows = view.rows(CONTENTS.get(name, SECRET).table)
                assert content_id in rows, f"{service.spec.Name} needs a removed version of {name}"
                assert rows.find(name=name), f"{service.spec.Name} uses {name}, which was removed"
            for attachment in template.Networks:
                assert attachment.Target in view.networks, f"{service.spec.Name} lost a network"
    for agent in cluster.agents.values():
        assert not agent.errors, agent.errors


def check_variables_follow_templates(cluster: Cluster) -> None:
    """Check that no abort or rollback combines a release's task labels with another's template."""
    for service in cluster.services:
        pairs = [(task.spec, task.service_labels) for task in live_tasks(cluster.view, service)]
        for template, labels in (*pairs, (service.spec.TaskTemplate, service.spec.Labels)):
            assert parse_variables(labels).keys() <= {to_variable_name(image_of(template))}


def check_ending_leases_are_replaced(cluster: Cluster) -> None:
    """At rest, no task waits for a successor because of its lease."""
    assert [task.name for task in cluster.view.tasks if task.status.Message == LEASE_EXPIRING] == []


def check_drains(cluster: Cluster) -> None:
    """Check that budgets were kept, and that no task outlasts its node's deadline or drain."""
    assert cluster.disruptions.violations == []
    for node in cluster.view.nodes:
        if node.drain is None or node.spec.Availability != "drain":
            continue
        # A deadline may pass while there is no leader.
        due_ns = node.drain.ended_ns or max(node.drain.deadline_ns, cluster.elected_ns)
        if cluster.leader.store.now_ns() > due_ns + 10**9:
            staying = [
                task.name
                for task in cluster.view.tasks.by(node=node.id)
                if task.desired_state <= S.COMPLETE and task.status.State <= S.RUNNING
                if not task.pull_for  # it never starts
            ]
            assert staying == [], f"{node.id} keeps tasks after its drain"


def check_traffic(cluster: Cluster) -> None:
    """Check that no node sends traffic to a side with share 0, or to a task that should stop."""
    view = cluster.view
    for agent in cluster.agents.values():
        for _, endpoints in agent.overlays.networks.values():
            for service in cluster.services:
                weights = endpoints[service.id].targets if service.id in endpoints else {}
                tasks = [
                    view.tasks.require(task_id) for task_id, weight in weights.items() if weight
                ]
                assert {task.desired_state for task in tasks} <= {S.RUNNING}
                _check_shares(view, service, tasks)


def _check_shares(view: View, service: Service, tasks: list[Task]) -> None:
    rollout = rollout_of(view, service)
    if rollout is None:
        return
    new, stable = service.spec.TaskTemplate, stable_template(view, service)
    on_new_side = {_is_on_new_side(task.spec, new, stable) for task in tasks}
    if rollout.share == 0 and not rollout.is_single_node:
        assert True not in on_new_side, f"the new side of {service.spec.Name} has traffic at 0 %"
    if rollout.share == 100:  # the old side serves only while the new one has no task
        assert len(on_new_side) < 2, f"the old side of {service.spec.Name} has traffic at 100 %"


def _is_on_new_side(template: TaskSpec, new: TaskSpec, stable: TaskSpec) -> bool:
    def release(spec: TaskSpec) -> object:
        return image_of(spec), [*content_ids(spec)], spec.Networks

    return template == new or release(template) == release(new) != release(stable)


def has_no_replicas(service: Service) -> bool:
    mode = service.spec.Mode.Replicated
    return mode is not None and not mode.Replicas


def waits_for_user(service: Service, rollout: Rollout) -> bool:
    """Return whether a rollout is paused, or has no replicas on which to try its next step."""
    is_empty = rollout.state is RolloutState.STARTING and has_no_replicas(service)
    return is_empty or rollout.state is RolloutState.PAUSED


def check_converged(cluster: Cluster, service: Service) -> None:
    """Check that a service has reached its spec, or a rollout's step that waits for a user."""
    view, name = cluster.view, service.spec.Name
    if service.job is not None:
        _check_job_completed(view, service)
        return
    rollout, status = rollout_of(view, service), service.update_status
    if rollout is not None:
        assert waits_for_user(service, rollout), f"the rollout of {name} is stuck"
    elif status is not None:
        assert status.CompletedAt, f"{name} is stuck: {status.Message}"
    tasks = live_tasks(view, service)
    new, stable = service.spec.TaskTemplate, stable_template(view, service)
    for task in tasks:
        assert task.status.State is S.RUNNING, f"{task.name} is {task.status.State.value}"
        assert task.spec in (new, stable), f"{task.name} has an outdated spec"
        files = cluster.agents[task.node_id].containers[task.id].files
        versions = content_versions(view, task.spec)
        assert files == {name: version.spec.Data for name, version in versions.items()}
        if task.reload is not None:
            assert task.reload.healthy_ns, f"the reload of {task.name} has no result"
            assert task.reload.notified_ids == [*content_ids(task.spec).values()]
    mode = service.spec.Mode
    desired = len(NODES) if mode.Replicated is None else mode.Replicated.Replicas
    # In a global service's rollout, each node has one task, of either side.
    full_set = [task for task in tasks if mode.Global or task.spec == (stable or new)]
    slots = [task.slot or task.node_id for task in full_set]
    assert (len(slots), len(set(slots))) == (desired, desired), f"{name} has tasks in {slots}"
    assert len(tasks) <= 2 * desired
    if (
        mode.Global
        and has_two_images(view, service)
        and rollout.reason.startswith(AWAITING_PROMOTION)
    ):
        share = rollout.steps[rollout.step].share
        expected = min(max(ceil(share * desired / 100), 1), desired - 1)
        assert sum(task.spec == new for task in tasks) == expected, f"{name} is not at {share} %"
    if service.id in view.rollouts:
        assert view.rollouts.require(service.id).notifications == []


def _check_job_completed(view: View, service: Service) -> None:
    mode = service.spec.Mode.ReplicatedJob
    completed = {
        task.slot or task.node_id
        for task in view.tasks.by(service=service.id)
        if task.job_iteration == service.job.iteration and task.status.State is S.COMPLETE
    }
    desired = len(NODES) if mode is None else mode.TotalCompletions
    assert len(completed) == desired, f"{service.spec.Name} has completed only in {completed}"
    assert live_tasks(view, service) == []
