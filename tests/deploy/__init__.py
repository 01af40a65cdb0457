"""The documented deployments."""
