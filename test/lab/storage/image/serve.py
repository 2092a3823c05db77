"""Serves a storage kernel to its host: commands on ports 7000 and 7002 (lab-storage), files on 7001 (kernel-files.c)."""
import os
import socket
import subprocess
import threading

ADDRESS = "169.254.0.2"
# As much as Ganeti reads of a device to see whether it works.
MAX_FILE_BYTES = 128 * 1024


def run_command(peer):
    """Takes the number of words, and the words. Answers with the exit code, stdout and stderr. Each ends with a NUL."""
    request = b""
    while not request.endswith(b"\0") or request.count(b"\0") <= int(request.split(b"\0")[0]):
        part = peer.recv(65536)
        if not part:
            return
        request += part
    done = subprocess.run(request.split(b"\0")[1:-1], stdin=subprocess.DEVNULL, capture_output=True)
    peer.sendall(b"%d\0%s\0%s\0" % (done.returncode, done.stdout.replace(b"\0", b""), done.stderr))


def stream_command(peer):
    """Takes one line for the shell. The rest of the connection is its standard input and output."""
    line = peer.makefile("rb", buffering=0).readline()
    subprocess.run(["bash", "-c", line], stdin=peer, stdout=peer)


def read_file(peer):
    path = peer.makefile().readline().rstrip("\n")
    try:
        # kernel-files.c is loaded here too. Without the prefix, it would ask this server again for a missing file.
        with open(f"/.{path}", "rb") as file:
            answer = b"\0" + file.read(MAX_FILE_BYTES)
    except IsADirectoryError:
        answer = b"\0" + "\n".join(os.listdir(path)).encode()
    except OSError as error:
        answer = bytes([error.errno])
    peer.sendall(answer)


def serve(port, handle):
    def answer(peer):
        with peer:
            handle(peer)

    server = socket.create_server((ADDRESS, port))
    while True:
        threading.Thread(target=answer, args=(server.accept()[0],), daemon=True).start()


threading.Thread(target=serve, args=(7001, read_file), daemon=True).start()
threading.Thread(target=serve, args=(7002, stream_command), daemon=True).start()
serve(7000, run_command)
