"""The archive worker: reads and writes a container's rootfs from inside a chroot."""
