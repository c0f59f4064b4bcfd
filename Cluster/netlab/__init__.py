"""The parts of `Cluster/run lab` (docs/operations/lab.md)."""
