"""The soak test: every feature at once on real processes, checked against a model (docs/internals/soak.md)."""
