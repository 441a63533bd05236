"""Generated secrets: the leader draws a random value, and renews it on a schedule.

A renewal is due at a time that follows from the newest version alone, and nothing else is stored.
Renewals that were missed therefore happen once, and a new leader neither repeats nor loses one.
"""
