"""Packed counts add up as the counts themselves do."""

from hypothesis import given
from hypothesis import strategies as st

from manager.reporting.traffic_series import CountSeries, pack_count, unpack_count
from skep.api.types.networking.gateway import RequestCount

COUNTER = st.integers(1, 2**32 - 1)
COUNTS = st.builds(
    RequestCount,
    requests=COUNTER,
    errors=st.integers(0, 1),
    latencies=st.lists(COUNTER, max_size=27).map(tuple),
    abandoned=COUNTER,
    statuses=st.tuples(*[COUNTER] * 6),
)


@given(st.lists(COUNTS, max_size=5))
def test_packed_sum_equals_the_sum(counts):
    assert unpack_count(sum(map(pack_count, counts))) == sum(counts, RequestCount())


def test_old_steps_are_forgotten_but_stay_in_the_total():
    series = CountSeries()
    for step in range(10):
        series.add(1, step, kept_steps=2)

    assert (series.sum_since(0), series.sum_since(8), series.total) == (3, 2, 10)
