"""Copy volumes between nodes with rsync, over the peer port.

    source.py         offers volumes to one peer, and serves their listings and their files
    target.py         runs a pass: list, check the space, find the stale files, copy, sync
    standby_target.py runs the passes of standby copies; standby_sides.py keeps one complete
    volume_pass.py    runs rsync for one volume, and verifies the copy
    listing_file.py   keeps a listing on disk
    remote.py         the target's requests to the source
    staging_files.py  makes rsync look at the stale files of a staging volume
    programs.py       runs find and rsync in a sandbox, and relays rsync's connection
    wire.py           the messages
    core/             parses and compares listings; rsync's arguments, errors and tuning

rsync skips a file whose size and modification time match, which is not safe here: a program can
set that time, write twice in one clock tick, or write through mmap. So each pass begins with a
listing that includes inodes and change times. A file is *stale* unless its entry is the same as in
the last complete pass, and was *settled* then (see `safeguards/mapped_files.py`). rsync compares
the content of every stale file. A target that has restarted knows no entries, so all are stale.
"""
