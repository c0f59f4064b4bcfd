"""`Cluster/run bench publish`: one run of the suites, and the pages and charts that are drawn from it."""
