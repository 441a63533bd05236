"""The choice of requests under heavy load."""

from collections import Counter

from engine.gateway.access_log.core.sampling import Sampler


def build_lines(count, outcome="web,--,200", duration=1, second=1700000000):
    line = f"{outcome} {duration} {second}000000 9 - ::1 t1:a:1:h1 - GET {{a.test}} /"
    return [line.encode()] * count


def test_moderate_traffic_is_kept_also_as_a_backlog_of_many_seconds():
    lines = [line for n in range(5) for line in build_lines(1000, second=1700000000 + n)]

    records, lost = Sampler().select(lines)

    assert (len(records), lost, {record.omitted for record in records}) == (5000, 0, {0})


def test_flood_leaves_room_for_errors_slow_requests_and_other_services():
    rare = [
        *build_lines(3, "web,--,500"),
        *build_lines(4, duration=250),
        *build_lines(5, "blog,--,200"),
    ]

    records, _ = Sampler().select([*build_lines(20_000), *rare])

    kinds = Counter((record.service_id, record.status, record.duration_ms) for record in records)
    assert kinds == {
        ("web", 200, 1): 1000 + 100 + 1,
        ("web", 500, 1): 3,
        ("web", 200, 250): 4,
        ("blog", 200, 1): 5,
    }
    assert sum(1 + record.omitted for record in records) == 20_012


def test_lasting_flood_is_sampled_from_the_start_of_each_second_until_it_ends():
    sampler, counts = Sampler(), [5000, 5000, 900, 900]

    seconds = [
        sampler.select(build_lines(n, second=1700000000 + i))[0] for i, n in enumerate(counts)
    ]

    assert [len(records) for records in seconds] == [1101, 101, 101, 900]
    assert [sum(1 + record.omitted for record in records) for records in seconds] == counts


def test_flood_does_not_affect_requests_after_a_pause():
    records, _ = Sampler().select([*build_lines(5000), *build_lines(900, second=1700000005)])

    assert len(records) == 1101 + 900


def test_late_line_of_the_previous_second_does_not_end_the_sampling():
    later = build_lines(2000, second=1700000001)

    records, _ = Sampler().select([*build_lines(5000), *later, *build_lines(1), *later])

    assert len(records) == 1101 + 101


def test_errors_are_kept_when_many_services_have_used_up_the_room_for_ordinary_requests():
    flood = [line for n in range(50) for line in build_lines(200, f"s{n},--,200")]

    records, _ = Sampler().select([*flood, *build_lines(50, "web,SH,502")])

    assert sum(record.status == 502 for record in records) == 50
    assert len(records) <= 2000 + 50 + 50


def test_dropped_and_damaged_lines_count_as_lost():
    assert Sampler().select([b"1 event dropped", b"12 events dropped", b"a b c d"]) == ([], 14)
