"""Register the loops that create, replace and remove tasks."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.controller import run_on_demand
from manager.loops.term import Term
from manager.orchestrator.claims import routes
from manager.orchestrator.claims.same_node_loop import run_same_node_loop
from manager.orchestrator.claims.scheduler_hooks import CLAIM_HOOKS
from manager.orchestrator.constraint_enforcer import ConstraintEnforcerLoop
from manager.orchestrator.cron_jobs import CronJobLoop
from manager.orchestrator.drain.loop import DrainLoop, is_draining
from manager.orchestrator.loop import OrchestrateLoop
from manager.orchestrator.orphans import OrphanLoop
from manager.orchestrator.task_reaper import ReapLoop
from manager.scheduler.feature import Partitions
from manager.state.core.tables import NODES, SERVICES
from manager.state.objects.service import Service


def _start_term(term: Term, _env: FeatureEnv) -> None:
    store, clock, now_ns = term.store, term.clock, term.store.now_ns
    term.add(CLAIM_HOOKS)
    get_suspected = term.get(Partitions).get_suspected
    orchestrator = OrchestrateLoop(store, clock, now_ns, get_partitioned_nodes=get_suspected)
    drains, cron_jobs = DrainLoop(store, clock, now_ns), CronJobLoop(store, clock, now_ns)
    term.add_loop("orchestrate", orchestrator.run)
    term.add_loop("reap", ReapLoop(store, clock).run)
    term.add_loop("constraints", ConstraintEnforcerLoop(store, clock).run)
    term.add_loop("same node", partial(run_same_node_loop, store, clock))
    term.add_loop("drains", partial(run_on_demand, store, NODES, is_draining, drains.run))
    term.add_loop("orphans", OrphanLoop(store, clock, now_ns).run)
    term.add_loop("cron jobs", partial(run_on_demand, store, SERVICES, _is_job, cron_jobs.run))


def _is_job(service: Service) -> bool:
    return service.job is not None


FEATURE: Final = ManagerFeature(routers=(routes.router,), start_term=_start_term)
