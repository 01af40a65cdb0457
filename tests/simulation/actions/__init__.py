"""What users, operators and faults do. Every module here is loaded, and registers its features in `catalog`."""
