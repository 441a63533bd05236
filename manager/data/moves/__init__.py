"""Move volumes to another node, with the services that mount them.

core/plan.py   finds the volumes that move together, chooses their node, and refuses a bad move
driver.py      copies while the tasks run, and once more after they have stopped
routes.py      starts moves
"""
