"""`python -m tests.sim.cluster.old_bugs NAME [OPTIONS]`: run seeds with a fixed bug put back.

It shows that the simulation finds such bugs. The source is changed in memory, as it is imported.
"""

from __future__ import annotations

import importlib.machinery
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[3]


class OldBug(NamedTuple):
    """The text in a source file that fixes a bug, and the text that brings the bug back."""

    path: str
    fixed: str
    broken: str


OLD_BUGS = {
    # A loop that raised an error instead of its cancellation was restarted, so a term never ended.
    "step-down": OldBug(
        "skep/process/supervisor.py",
        "        except Exception as error:\n            return error\n",
        "        except Exception:\n"
        "            await self._clock.sleep(0.2)\n"
        "            return await self._run_attempt(attempt, loop)\n",
    ),
    # An error in an optional loop ended the node and its manager.
    "optional-loop": OldBug(
        "agent/swarm/node.py",
        "        await self._env.supervisor.run(merge_loops((self._features.loops, own_loops)))\n",
        "        self._env.supervisor._plan_restart = lambda _, error, __: _raise(error)\n"
        "        def _raise(error): raise error\n"
        "        await self._env.supervisor.run(merge_loops((self._features.loops, own_loops)))\n",
    ),
    # A new manager exited if its state arrived as a snapshot.
    "join-by-snapshot": OldBug(
        "manager/lifecycle/components.py",
        "with suppress(LaggedBehind), self.store",
        "with self.store",
    ),
    # A partition restarted a database, although it can run only on that node.
    "partition-stops-database": OldBug(
        "manager/orchestrator/core/failover.py",
        "(node.is_serving or _may_wait_for_node(draft, task))",
        "node.is_serving",
    ),
    # A node that was promoted while its old manager still stopped kept the log of a removed member.
    "quick-promotion": OldBug(
        "agent/swarm/role.py",
        "            await self._run_as_worker()\n",
        "            if self._certificates.role is NodeRole.WORKER:\n"
        "                await self._run_as_worker()\n",
    ),
    # A manager that had missed a node's promotion refused that node as its leader.
    "missed-promotion": OldBug(
        "manager/server/tls_identity.py",
        "return valid_from <=",
        "return True or valid_from <=",
    ),
    # A node compared a task only with containers outside the swarm.
    "second-writer": OldBug(
        "skep/api/writers.py",
        "    if writer.service == rival.service:\n",
        "    return True\n    if writer.service == rival.service:\n",
    ),
    # A recovery took the newest backup or copy, although a restore had replaced its data.
    "undone-restore": OldBug(
        "manager/data/restores/driver.py", "record_points(tx, operation)", "pass"
    ),
    # A restore took the snapshot with the latest date, although a wrong clock had dated it.
    "postdated-backup": OldBug(
        "manager/data/restores/snapshots.py", "mark_postdated(view, permitted)", "permitted"
    ),
    # A job's next run began between a failed task and its retry.
    "run-before-retry": OldBug(
        "manager/orchestrator/core/job_overlap.py", "may_restart(task, task.ended_ns)", "False"
    ),
    # A deploy succeeded while an unchanged service was down.
    "unchanged-outage": OldBug(
        "manager/stacks/status.py", "is_down(view, service, now_ns)", "False"
    ),
    # A drain stopped a database while its clients' replacements were starting.
    "early-database-stop": OldBug(
        "manager/orchestrator/drain/core/moves.py", "old.id in draft.view.needed_task_ids", "False"
    ),
    # A failed rotation left the clients' old tasks without a valid password.
    "silent-lockout": OldBug(
        "manager/secrets/core/progress.py", "is_locked_out(view, service, spec)", "False"
    ),
    # A deploy's backup kept the database locked after the deploy's rollback.
    "orphaned-backup": OldBug("manager/stacks/deploy.py", "cancel_step(tx, before)", "pass"),
    # The next three are broken variants of a preview's expiry, for `--previews`.
    "expiry-by-date": OldBug(
        "manager/previews/loop.py", "seen.remaining_ns - elapsed_ns", "seen.expires_ns - tx.now_ns"
    ),
    "expiry-by-name": OldBug(
        "agent/previews/cleanup.py",
        "(volume.stack, read_preview_id(volume.labels)) != (step.Stack, step.PreviewID)",
        "not volume.name.startswith(step.Stack)",
    ),
    "expiry-of-shared-volume": OldBug("manager/previews/remover.py", "name not in shared", "True"),
    # The rest are the chosen bugs of `make mutants`.
    "leaked-memory": OldBug(
        "manager/scheduler/core/resources.py",
        "self.memory_bytes += reservation.memory_bytes",
        "pass",
    ),
    "ignored-session": OldBug(
        "manager/dispatcher/failure_detector.py",
        "node if is_connected else update(node)",
        "update(node)",
    ),
    "ignored-failure": OldBug(
        "manager/rollouts/core/machine.py",
        "failure := counts.limit.failure or counts.failure",
        "failure := rollout.state is not RolloutState.PAUSED"
        " and (counts.limit.failure or counts.failure)",
    ),
    "one-sided-guard": OldBug(
        "skep/api/writers.py", "guards_database = any(", "guards_database = all("
    ),
    "kept-secret": OldBug(
        "manager/dispatcher/core/assign.py",
        "*dropped]",
        "*(key for key in dropped if key[0] is not AssignedSecret)]",
    ),
    "sequence-gap": OldBug(
        "manager/state/core/apply.py", "!= state.sequence + 1", "< state.sequence + 1"
    ),
    "newer-duplicate": OldBug(
        "manager/orchestrator/core/duplicates.py", "task.meta.created_ns)", "-task.meta.created_ns)"
    ),
}


def put_back(*bugs: OldBug) -> None:
    """Change the bugs' modules when they are imported."""
    sources: dict[str, str] = {}
    for bug in bugs:
        module = bug.path.removesuffix(".py").replace("/", ".")
        source = sources.get(module) or (ROOT / bug.path).read_text()
        assert source.count(bug.fixed) == 1, f"{bug} does not match exactly once"
        assert module not in sys.modules, f"{module} is already imported"
        sources[module] = source.replace(bug.fixed, bug.broken)

    class Loader(importlib.machinery.SourceFileLoader):
        def get_code(self, name):
            return self.source_to_code(sources[name], self.path)

    class Finder:
        @staticmethod
        def find_spec(name, package_path, _target=None):
            if name not in sources:
                return None
            spec = importlib.machinery.PathFinder.find_spec(name, package_path)
            spec.loader = Loader(name, spec.origin)
            return spec

    sys.meta_path.insert(0, Finder)


if __name__ == "__main__":
    if len(sys.argv) < 2 or sys.argv[1] not in OLD_BUGS:
        sys.exit(f"name one of these bugs: {', '.join(OLD_BUGS)}")
    put_back(OLD_BUGS[sys.argv.pop(1)])
    from tests.sim.cluster.__main__ import main

    sys.exit(main())
