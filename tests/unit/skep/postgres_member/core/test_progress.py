"""A standby's progress, as PostgreSQL's process titles show it."""

from skep.postgres_member.core.progress import ReplayProgress, parse_process_titles

SEGMENT = "0000000B0000000100000006"


def test_titles_show_the_received_position_and_the_replayed_segment():
    titles = f"""postgres: skep-member: checkpointer
postgres: skep-member: startup recovering {SEGMENT}
postgres: skep-member: walreceiver streaming 1/63CDF88
"""

    assert parse_process_titles(titles) == ReplayProgress(0x1_063C_DF88, 0, SEGMENT)


def test_receiver_that_still_connects_and_senders_show_no_progress():
    titles = """postgres: skep-member: walreceiver
postgres: skep-member: walsender skep_replication 10.0.1.8(41234) streaming 0/63CDF88
"""

    assert parse_process_titles(titles) == ReplayProgress()
