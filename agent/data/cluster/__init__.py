"""Write the cluster's state and its local images to a repository, and read them back.

    steps.py           the leader's steps, which write, list and forget the snapshots
    reader.py          reads and verifies a backup; needs no daemon
    restore.py         imports a backup's images, and creates the swarm from its state
    image_archive.py   one platform of an image, as an uncompressed tar stream
    core/              the tags of the snapshots, and the choice of a backup

Invariants:
- A node gets the state encrypted, and gets its key only from a user who restores it there.
- The state's snapshot is written last, and names the snapshots of its images. Only those count.
- The decrypted state says which images a restore imports, with their digests and namespaces.
"""
