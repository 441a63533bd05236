"""Stacks: plan, deploy and roll back a set of services, networks, secrets and configs as a unit.

    deploy.py               plan and start a deploy; rollback.py does the same for rollbacks
    forecast.py             simulate task scheduling, and predict downtime
    claims.py               pin volumes to nodes, and report risks to their data
    groups.py               refuse a replication group without nodes, or its end on stale data
    hazards.py              stop at a harmful change (core/hazards) until the request accepts it
    renames.py              hand the addresses of a renamed service to its successor
    hidden_files.py         report volumes that hide built files; image_volumes.py renews them
    apply.py                write a stack's spec, or an earlier snapshot, into a transaction
    services.py             write a stack's services
    secrets_and_configs.py  write a stack's secrets and configs
    credentials.py          keep replaced secrets from returning
    variables.py            do the same for credentials in plain variables
    core/new_credentials.py decide whether an undone deploy keeps its new credentials;
                            core/kept_credentials.py writes them into its baseline
    changeset.py            collect the changes, warnings and errors of those writes
    phases.py               split the writes into steps (core/phases.py, core/pulls.py)
    core/backups.py         back up volumes before anything changes
    data_copies.py          plan copies of another stack's data; core/data_copies.py starts them,
                            and core/cleaning.py the jobs that clean them
    core/restores.py        wait for the restore of a lost volume that a new service loads
    transitions.py          start a revision; carry out the state machine's decisions
    loop.py                 run the state machine (core/machine.py) on the leader
    core/progress.py        assess a deploy's services: by their tasks (core/task_progress.py),
                            their listeners (core/loopback.py), their primaries (core/primaries.py)
                            and their rollouts
    core/watch.py           judge a release in the minutes after its deploy; watcher.py runs this,
                            and watch.py rolls the release back
    core/hotfix.py          let a new deploy supersede the one in progress
    core/exited_servers.py  distinguish a server that has exited from a completed command
    task_output.py          read the last output of failed tasks; core/masking.py hides secrets
    status.py               list stacks, their progress and their history

Invariants:
- A plan is a dry run of a deploy, in a discarded transaction, so both run the same checks.
- A deploy's changes are all validated in one transaction. Each step's changes are committed
  atomically with the revision that can undo them, and a rollback undoes all steps in one
  transaction. Nothing depends on the client or on a leader's in-memory state.
- Only a stack's newest revision is watched, and only once, so an automatic rollback never undoes
  a later command, or another rollback.
- A stack's objects are those with Docker's namespace label, whichever command created them.
- Revisions refer to secrets by id. They hold a new version's data only while its step is pending.
"""
