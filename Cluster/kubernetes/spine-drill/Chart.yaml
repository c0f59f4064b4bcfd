apiVersion: v2
name: spine-drill
description: Scheduled recovery drills of a Spine record store's backups, for the recovery team's own cluster
type: application
version: 0.1.0
kubeVersion: ">=1.30.0-0"
