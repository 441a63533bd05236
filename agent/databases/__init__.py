"""The node's part in the recipe of a declared database (skep/api/recipes).

core/container.py  adds the health check and the start script to a task's container
core/successor.py  releases a member's data to the single server that follows a PostgreSQL group
passwords.py       makes the server accept the task's passwords
scripts.py         runs a script in the container
settings.py        asks the server which of the task's settings are not in effect
"""
