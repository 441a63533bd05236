"""One judge weighs the same evidence in every phase; only the policy's row makes a difference."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.releases import policies
from manager.releases.evidence import (
    Excuse,
    FailureKind,
    PortFault,
    ReleaseEvidence,
    RequestErrors,
    SlotRecord,
    TaskFailure,
)
from manager.releases.judge import Judgment, Ruling, judge
from manager.releases.policies import POLICIES, PhasePolicy, Symptom
from skep.process.times import SECOND_NS

NOW_S = 5000
SLOT_COUNT = 4
times = st.sampled_from([0, 1000, *range(NOW_S - 90, NOW_S + 1, 10)]).map(lambda s: s * SECOND_NS)
durations = st.sampled_from([0, 2, 8, 30, 200]).map(lambda s: s * SECOND_NS)
due_times = st.sampled_from([0, NOW_S - 1, NOW_S + 1]).map(lambda s: s * SECOND_NS)
rows = st.sampled_from(POLICIES)


@st.composite
def failures(draw):
    first_ns, last_ns = sorted([draw(times), draw(times)])
    count = draw(st.integers(1, 4))
    flags = ("is_final", "is_out_of_memory", "is_fast_loop", "is_slow_loop")
    return TaskFailure(
        kind=draw(st.sampled_from(FailureKind)),
        count=count,
        first_ns=first_ns if count > 1 else last_ns,
        last_ns=last_ns,
        run_ns=draw(durations),
        excuses=draw(st.frozensets(st.sampled_from([Excuse.NODE, Excuse.KNOWN]), max_size=1)),
        **{flag: draw(st.booleans()) for flag in flags},
    )


@st.composite
def slot_records(draw):
    return tuple(
        SlotRecord(
            key,
            tuple(
                replace(failure, task=f"web.{key}")
                for failure in draw(st.lists(failures(), min_size=1, max_size=3))
            ),
            draw(times),
        )
        for key in draw(st.sets(st.integers(1, SLOT_COUNT)))
    )


slot_evidence = st.builds(
    ReleaseEvidence,
    now_ns=st.just(NOW_S * SECOND_NS),
    slot_count=st.just(SLOT_COUNT),
    max_failure_ratio=st.sampled_from([0, 0.25, 0.5, 1]),
    monitor_ns=durations,
    slots=slot_records(),
    outage_end_ns=times,
)
all_evidence = st.builds(
    replace,
    slot_evidence,
    ports=st.lists(
        st.builds(PortFault, message=st.just("port"), is_proven=st.booleans(), due_ns=due_times),
        max_size=2,
    ).map(tuple),
    errors=st.none()
    | st.builds(RequestErrors, message=st.just("errors"), since_ns=times, last_ns=times),
    errors_due_ns=due_times,
)
any_policy = rows | st.builds(
    PhasePolicy,
    phase=st.just("another phase"),
    counts=st.frozensets(st.sampled_from(FailureKind)),
    excuses=st.frozensets(st.sampled_from(Excuse)),
    fails_on=st.frozensets(st.sampled_from(Symptom)),
    waits_for=st.frozensets(st.sampled_from(Symptom)),
    needs_a_slot=st.booleans(),
)


@pytest.mark.hypothesis
@given(all_evidence, any_policy, st.randoms())
def test_equal_evidence_and_policy_give_one_verdict_in_every_phase(evidence, policy, random):
    shuffled = replace(evidence, slots=tuple(random.sample(evidence.slots, len(evidence.slots))))

    judgments = {judge(shuffled, replace(policy, phase=row.phase)) for row in POLICIES}

    assert judgments == {judge(evidence, policy)}


@pytest.mark.hypothesis
@given(all_evidence, any_policy)
def test_only_a_symptom_of_the_policy_fails_or_holds(evidence, policy):
    judgment = judge(evidence, policy)

    allowed = {
        Ruling.PASS: {None},
        Ruling.HOLD: policy.fails_on | policy.waits_for,
        Ruling.FAIL: policy.fails_on,
    }
    assert judgment.symptom in allowed[judgment.ruling]


@pytest.mark.hypothesis
@given(slot_evidence, rows)
def test_max_failure_ratio_holds_in_every_phase(evidence, policy):
    slots = evidence.slots[: SLOT_COUNT - 1]
    tolerant = replace(evidence, slots=slots, max_failure_ratio=len(slots) / SLOT_COUNT)

    assert judge(tolerant, policy).ruling is Ruling.PASS


@pytest.mark.hypothesis
@given(all_evidence, rows, failures())
def test_excused_failure_changes_no_verdict(evidence, policy, failure):
    excused = replace(failure, excuses=policy.excuses)
    slots = tuple(replace(slot, failures=(*slot.failures, excused)) for slot in evidence.slots)

    assert judge(replace(evidence, slots=slots), policy) == judge(evidence, policy)


def crash(ago_s, **fields):
    time_ns = (NOW_S - ago_s) * SECOND_NS
    return TaskFailure(first_ns=time_ns, last_ns=time_ns, run_ns=20 * SECOND_NS, **fields)


def judge_slot(policy, *slot_failures, **fields):
    evidence = ReleaseEvidence(
        now_ns=NOW_S * SECOND_NS,
        slot_count=1,
        monitor_ns=5 * SECOND_NS,
        slots=(SlotRecord(1, slot_failures, (NOW_S - 10) * SECOND_NS),),
        **fields,
    )
    return judge(evidence, policy)


@pytest.mark.parametrize(
    ("policy", "ruling", "symptom"),
    [
        (policies.UPDATE, Ruling.PASS, None),
        (policies.CANARY, Ruling.FAIL, Symptom.FAILURE),
        (policies.START, Ruling.PASS, None),
        (policies.DEPLOY, Ruling.HOLD, Symptom.PROBATION),
        (policies.BESIDE_CANARY, Ruling.HOLD, Symptom.RECENT_FAILURE),
        (policies.WATCH, Ruling.HOLD, Symptom.RECENT_FAILURE),
    ],
)
def test_one_crash_after_the_monitor_period(policy, ruling, symptom):
    judgment = judge_slot(policy, crash(15))

    assert (judgment.ruling, judgment.symptom) == (ruling, symptom)


def test_second_crash_fails_only_once_an_outage_would_be_known():
    assert judge_slot(policies.WATCH, crash(14), crash(1)).ruling is Ruling.HOLD
    assert judge_slot(policies.WATCH, crash(15), crash(1)).ruling is Ruling.FAIL


def test_service_does_not_start_without_any_slot_whatever_its_ratio():
    judgment = judge_slot(policies.START, crash(1, is_fast_loop=True), max_failure_ratio=1)

    assert judgment.symptom is Symptom.FAST_LOOP


@pytest.mark.parametrize(
    ("is_proven", "due_s", "ruling"),
    [
        (True, NOW_S + 1, Ruling.HOLD),
        (True, NOW_S, Ruling.FAIL),
        (True, 0, Ruling.HOLD),
        (False, NOW_S + 1, Ruling.HOLD),
        (False, NOW_S, Ruling.PASS),
        (False, 0, Ruling.HOLD),
    ],
)
def test_only_a_proven_fault_of_a_port_fails(is_proven, due_s, ruling):
    fault = PortFault(message="", is_proven=is_proven, due_ns=due_s * SECOND_NS)
    evidence = ReleaseEvidence(now_ns=NOW_S * SECOND_NS, ports=(fault,), max_failure_ratio=1)

    assert judge(evidence, policies.DEPLOY).ruling is ruling


@pytest.mark.parametrize(
    ("policy", "first_ago_s", "last_ago_s", "ruling"),
    [
        (policies.WATCH, 14, 0, Ruling.HOLD),
        (policies.WATCH, 15, 0, Ruling.FAIL),
        (policies.WATCH, 60, 16, Ruling.HOLD),
        (policies.RESULT, 0, 0, Ruling.FAIL),
        (policies.RESULT, 60, 16, Ruling.PASS),
        (policies.DEPLOY, 60, 0, Ruling.PASS),
    ],
)
def test_failing_requests_count_by_phase_and_duration(policy, first_ago_s, last_ago_s, ruling):
    since_ns, last_ns = ((NOW_S - ago_s) * SECOND_NS for ago_s in (first_ago_s, last_ago_s))
    errors = RequestErrors(message="", since_ns=since_ns, last_ns=last_ns)

    assert judge(ReleaseEvidence(now_ns=NOW_S * SECOND_NS, errors=errors), policy).ruling is ruling


@pytest.mark.parametrize("policy", POLICIES)
def test_service_without_evidence_against_it_passes(policy):
    assert judge(ReleaseEvidence(now_ns=NOW_S * SECOND_NS), policy) == Judgment()
