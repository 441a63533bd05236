"""Register the routes that remove a preview, and the loop that lets previews expire."""

from __future__ import annotations

from typing import Final

from manager.feature import ManagerFeature
from manager.loops.term import Term
from manager.previews import routes
from manager.previews.loop import PreviewLoop
from manager.previews.remover import PreviewsEnv


def _start_term(term: Term, env: PreviewsEnv) -> None:
    term.add_loop("previews", lambda: PreviewLoop(env).run())


FEATURE: Final = ManagerFeature(routers=(routes.router,), start_term=_start_term)
