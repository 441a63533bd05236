"""Generated secrets: the leader generates a random value, and renews it on a schedule.

The due time is derived from the newest version alone; no other state is stored. Missed renewals
are therefore coalesced into one, and a new leader neither repeats nor loses a renewal.
"""
