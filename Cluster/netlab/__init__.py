"""The parts of `Cluster/run lab` (docs/internals/lab.md)."""
