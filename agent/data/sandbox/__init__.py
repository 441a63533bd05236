"""Run a program as root on one volume, whose files cannot lead it anywhere else.

A container can replace any file of its volume at any time, and a peer or a snapshot can deliver any
file. So the program sees the volume through a mount that follows no symbolic link and opens no
device. With `userns-remap` the mount is idmapped: owners, ACLs and file capabilities appear as they
do in a container, so they can be copied between nodes with different mappings.

    process.py    starts and ends the program; runs in the daemon
    launcher.py   builds the namespaces, and executes the program; runs in the child
"""
