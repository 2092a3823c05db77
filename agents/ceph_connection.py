"""Connects to Ceph with the configuration and the key that Ganeti uses on this node."""

import os
import re


def read_ceph_arguments(pid_file):
    """Returns the client's name, its cluster, its configuration file and its other arguments.

    Ganeti has no parameters for them, but its rbd commands and QEMU inherit noded's environment.
    """
    import argparse

    try:
        with open(pid_file) as pid, open(f"/proc/{int(pid.read())}/environ", "rb") as file:
            environment = os.fsdecode(file.read())
    except (OSError, ValueError):
        environment = ""
    variables = dict(re.findall(r"(?:^|\0)(CEPH_\w+)=([^\0]*)", environment))

    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--id", "--user", default="admin")
    parser.add_argument("--name", "-n")
    parser.add_argument("--cluster", default="ceph")
    parser.add_argument("--conf", "-c", default=variables.get("CEPH_CONF", ""))
    known, others = parser.parse_known_args(variables.get("CEPH_ARGS", "").split())

    keyring = ["--keyring", variables["CEPH_KEYRING"]] if "CEPH_KEYRING" in variables else []
    return known.name or f"client.{known.id}", known.cluster, known.conf, keyring + others


def connect(user, cluster_name, conf, arguments, step_seconds):
    """Returns a connection on which each request fails after `step_seconds`."""
    import rados

    cluster = rados.Rados(name=user, clustername=cluster_name, conffile=conf)
    cluster.conf_parse_argv(arguments)
    for option in ("client_mount_timeout", "rados_mon_op_timeout", "rados_osd_op_timeout"):
        cluster.conf_set(option, str(step_seconds))
    for option in ("admin_socket", "log_file"):
        cluster.conf_set(option, "")

    cluster.connect()
    return cluster
