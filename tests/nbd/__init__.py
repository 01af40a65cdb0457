"""Block volumes with real clients: QEMU, libnbd, fio, ext4 on a loop device, and iSCSI through tgt.

Needs the Debian packages qemu-utils, qemu-block-extra, qemu-system-common, libnbd-bin, fio, fuse3, tgt and libiscsi-bin; some tests need root.
"""
