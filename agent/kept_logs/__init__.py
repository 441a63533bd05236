"""The logs that a node keeps after it has removed their tasks' containers.

    keeper.py      takes each log from the engine, and runs the loop that enforces the limits
    store.py       the files in `kept-logs/`, and their index in memory
    reader.py      merges the logs of many tasks by time, and searches them
    operations.py  read, list and delete; they also cover the task containers that still exist
    routes.py      the routes that managers call through tunnels
    core/          a log's description, who may read it, and which logs give way

Managers read the lines through their log broker: see `tasks/log_publisher.py`.
"""
