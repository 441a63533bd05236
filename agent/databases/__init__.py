"""The node's part in the recipe of a declared database (skep/api/recipes).

core/container.py  adds the health check and the start script to a task's container
passwords.py       makes the server accept the task's passwords
scripts.py         runs a script in the container
"""
