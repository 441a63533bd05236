"""List the tasks that an external proxy may use as backends if it bypasses the service's VIP."""

from __future__ import annotations

from manager.rollouts.core.traffic import compute_target_weights
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.targets import gets_traffic


def list_serving_tasks(view: View, service: Service) -> list[Task]:
    """Return the running, healthy tasks, except canary or stable tasks whose weight is 0."""
    targets = [task for task in view.tasks.by(service=service.id) if gets_traffic(view, task)]
    weights = compute_target_weights(view, service, targets)
    return [task for task in targets if weights[task.id]]
