"""The suites of `Cluster/run bench`."""
