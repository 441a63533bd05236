"""The `json-log-files` and `docker-paths` settings, for tools that read Docker's files directly.

    setup.py        apply both settings at daemon startup, and mount the JSON logs
    json_logs.py    follow each container's log, and copy it as JSON lines
    json_file.py    append each line to a JSON log exactly once, and rotate the log
    journal.py      the write-ahead journal of a JSON log
    core/           convert log records; render config.v2.json

Decision 0061 explains the design.
"""
