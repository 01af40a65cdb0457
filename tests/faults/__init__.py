"""Faults, and the procedures that repair them."""
