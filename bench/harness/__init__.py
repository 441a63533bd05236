"""The servers, swarms, load generators and meters that the benchmarks share."""
