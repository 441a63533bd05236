"""Volume plugins: the `VolumeDriver` for all volumes that are not `local`."""
