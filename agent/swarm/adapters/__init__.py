"""The real certificate files, CA client, node file and manager process."""
