"""Plan, deploy and roll back a stack. Start with `flow.py`, which shows each from top to bottom.

    options ──► request ──► send ──► report ──► follow

options.py             the typed flags; only `commands/stacks/flags.py` reads the command line
request.py             compose files to a request, with `images.py`, `builds.py` and `promotion.py`
send.py                accepts hazards, and waits for a deploy in progress
report.py              prints hazards, warnings and notes
follow.py              polls until the result, and chooses the exit code
undo.py                chooses the change that `skep rollback` undoes
format.py              the text of plans and results, with `environment_status.py`
comment.py             the file of --markdown
"""
