"""What the scripts under Cluster and Tests share: processes, local clusters, clients, checks."""

import os

# These scripts start their own clusters, and must never reach one through the user's `spinectl` contexts.
os.environ["SPINE_CONFIG"] = os.devnull
os.environ.pop("SPINE_CONTEXT", None)
