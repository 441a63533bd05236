"""Docker's files and paths, for programs that read the disk: `json-log-files` and `docker-paths`.

    setup.py        apply both settings at daemon startup, and mount the JSON logs
    json_logs.py    follow each container's log, and copy it as JSON lines
    json_file.py    append to one JSON log exactly once, and rotate it
    journal.py      the write-ahead journal of that file
    core/           convert log records; render config.v2.json

Decision 0061 explains the design.
"""
