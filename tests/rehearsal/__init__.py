"""What the simulation cannot run: Java clients and QEMU on a cluster with Kerberos, through an upgrade, one of each fault, and a rebuild."""
