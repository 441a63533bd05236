"""Register the tracker of the nodes' images, their copies and their clean-up."""

from __future__ import annotations

from typing import Final

from manager.dispatcher.agent_sessions import AgentSessions
from manager.feature import FeatureEnv, ManagerFeature
from manager.images import rpc
from manager.images.cleanup import routes
from manager.images.cleanup.judge import ImageJudge
from manager.images.copy_loop import CopyLoop
from manager.images.tracker import ImageTracker
from manager.loops.term import Term
from manager.scheduler.feature import LocalDigests


def _start_term(term: Term, _env: FeatureEnv) -> None:
    store, clock, sessions = term.store, term.clock, term.get(AgentSessions)
    tracker = term.add(ImageTracker(store, clock, sessions))
    term.add(ImageJudge(store, clock, tracker))
    term.add(LocalDigests(tracker.copies.has_digest))
    copies = term.add(CopyLoop(store, clock, sessions, tracker))
    term.add_loop("needed images", copies.needed_loop.run)
    term.add_loop("image copies", copies.run)


FEATURE: Final = ManagerFeature(
    routers=(routes.router,), handlers=rpc.HANDLERS, start_term=_start_term
)
