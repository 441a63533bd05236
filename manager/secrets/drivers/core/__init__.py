"""The protocol of secret drivers, and the values that they have returned, without I/O."""
