"""Interoperability with Java Ozone."""
