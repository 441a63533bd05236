"""Stacks: plan, deploy and roll back a group of services, networks, secrets and configs as one.

    deploy.py        the operations: plan and deploy; rollback.py has the same for rollbacks
    forecast.py      simulate task scheduling, and predict downtime; homes.py adds hazards
    apply.py         write a stack's spec, or an earlier snapshot, into a transaction
    services.py      ... its services
    contents.py      ... its secrets and configs
    changeset.py     collect the changes, warnings and faults of those writes
    phases.py        spread them over the deploy's steps (core/phases.py, core/pulls.py)
    transitions.py   start a revision; carry out the state machine's decisions
    loop.py          run the state machine (core/machine.py) on the leader
    core/hotfix.py   let a deploy replace the one in progress
    core/ended.py    distinguish a server that has exited from a completed command
    task_output.py   read the last output of failed tasks; core/masking.py hides their secrets
    status.py        list stacks, their progress and their history

Invariants:
- A plan is a deploy in a transaction that is discarded, so both run the same checks.
- One transaction checks all changes of a deploy. One transaction writes each step's changes, with
  the revision that can undo them, and one undoes them all. Nothing depends on the client, or on a
  leader's memory.
- A stack's objects are those with Docker's namespace label, whichever command created them.
- Revisions refer to secrets by id. Only pending steps store a new version's data.
"""
