apiVersion: v2
name: spine
description: A Spine record store cluster in three availability zones
type: application
version: 0.3.0
# minDomains in topology spread constraints is stable from 1.30.
kubeVersion: ">=1.30.0-0"
