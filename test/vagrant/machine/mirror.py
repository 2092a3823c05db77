#!/usr/bin/python3 -IS
"""Sends what the drills read to the holder, so that they can read it while this machine is off.

It prints "ready", and sets the clock to the answer: timelines of different machines are compared.
Then it prints one line for each change: the path, the offset, and all bytes from there in base64.
"""
import base64
import glob
import os
import time

LOGS = ["/lab/timeline", "/var/log/pacemaker/pacemaker.log", "/var/lib/ganeti-ha/events.jsonl"]
JOBS = "/var/lib/ganeti/queue/job-*"
sent = {}


def send(path):
    stat = os.stat(path)
    inode, size, changed = sent.get(path, (0, 0, 0))
    if (inode, size, changed) == (stat.st_ino, stat.st_size, stat.st_mtime):
        return
    offset = size if path in LOGS and inode == stat.st_ino and size <= stat.st_size else 0
    with open(path, "rb") as file:
        file.seek(offset)
        data = file.read()
        # A power cut must not take away lines that a drill has already counted.
        os.fsync(file.fileno())
    sent[path] = (stat.st_ino, offset + len(data), stat.st_mtime)
    print(path, offset, base64.b64encode(data).decode(), flush=True)


print("ready", flush=True)
time.clock_settime(time.CLOCK_REALTIME, float(input()))
while True:
    for path in LOGS + glob.glob(JOBS):
        try:
            send(path)
        except FileNotFoundError:
            pass
    time.sleep(0.5)
