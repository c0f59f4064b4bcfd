"""Intervals and time limits. SPINE_SOAK_SLOWDOWN multiplies them all, for a machine with less than a core to spare."""

import os

SLOWDOWN = int(os.environ.get("SPINE_SOAK_SLOWDOWN", "1"))

HEARTBEAT_MILLISECONDS = 150 * SLOWDOWN
ELECTION_MILLISECONDS = 10 * HEARTBEAT_MILLISECONDS
ARCHIVE_SECONDS = 2 * SLOWDOWN
# The mean time between the requests of a client.
PAUSE_SECONDS = 0.6 * SLOWDOWN
REQUEST_SECONDS = 4 * SLOWDOWN
# A feed or watch ends after this time, which also frees it from a paused member.
STREAM_SECONDS = 6 * SLOWDOWN
COMMAND_SECONDS = 30 * SLOWDOWN
# Between two attempts of a request, and of a `spinectl` command.
RETRY_SECONDS = 0.3 * SLOWDOWN
POLL_SECONDS = 1 * SLOWDOWN
# The cluster has this long to work around a lasting fault.
SETTLING_SECONDS = 10 * SLOWDOWN
# The life of a held snapshot, and the time between two reads at it.
SNAPSHOT_SECONDS = 60 * SLOWDOWN
SNAPSHOT_PAUSE_SECONDS = 2 * SLOWDOWN
# Requests without pauses, which find races.
BURST_SECONDS = 2 * SLOWDOWN
# Autopilot's delay.
DEAD_AFTER_SECONDS = 5 * SLOWDOWN
# A cluster that needs longer for anything is stuck. A long run adds the time to copy its data.
PATIENCE_SECONDS = 90 * SLOWDOWN
