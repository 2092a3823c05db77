"""storage-ready.py ceph|nfs4: waits until the storage would allow the start of a dead node's guest, and prints the time.

It runs on a surviving host right after the power cut, and shares no code with ganeti-ha.
"""
import fcntl
import glob
import struct
import sys
import time

# So many objects reach each of the pool's eight placement groups.
OBJECTS = 64


def wait_for_ceph():
    """Ceph is ready when the whole pool takes writes again.

    The start itself breaks the dead node's lock, and may have to wait until that node's watch has expired.
    """
    import rados

    with rados.Rados(rados_id="lab", conffile="") as cluster, cluster.open_ioctx("rbd") as pool:
        for write in [pool.aio_write_full(f"bench-{number}", b"x") for number in range(OBJECTS)]:
            write.wait_for_complete()
            if write.get_return_value() < 0:
                sys.exit(f"a write to the pool failed with {write.get_return_value()}")
        return time.time()


def is_locked(disk):
    whole_file = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0)
    return struct.unpack_from("h", fcntl.fcntl(disk, fcntl.F_OFD_GETLK, whole_file))[0] != fcntl.F_UNLCK


def wait_for_nfs():
    """NFS is ready when the server has dropped the dead node's lock on the disk of the guest shop."""
    [path] = glob.glob("/srv/ganeti/shared-file-storage/shop*/*")
    with open(path, "rb") as disk:
        if not is_locked(disk):
            sys.exit(f"the dead node has left no lock on {path}")
        while is_locked(disk):
            time.sleep(0.1)
        return time.time()


print(wait_for_ceph() if sys.argv[1] == "ceph" else wait_for_nfs())
