"""scripts/compare: what clients see of several contenders in front of the same nodes."""
