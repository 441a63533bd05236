"""The judge, which decides in every phase of a release whether it has failed.

    evidence.py    the failures of each slot, the faults of ports, and the errors of requests
    requests.py    which errors of requests count after a rollback or a rotation
    policies.py    one row for each phase: which symptoms fail it, hold it, or are excused
    judge.py       judge(evidence, policy): pass, hold or fail, with the symptom

All of it is pure, and reads no store. The layers above collect the evidence, and act on the result:
orchestrator/core/update_progress.py for an update, rollouts/ for a canary, and stacks/progress/.
"""
