#!/usr/bin/python3
"""Stands in for systemd's file descriptor store, for one unit.

    fdstore.py keep SOCKET               begins to keep what is sent to this NOTIFY_SOCKET, in the background
    fdstore.py run SOCKET COMMAND...     becomes the command, with all that is kept from descriptor 3 on
    fdstore.py drop SOCKET               closes all, and ends the keeper
"""

import array
import fcntl
import os
import socket
import sys

FIRST_FD = 3
FDS_MAX = 64
MESSAGE_BYTES_MAX = 4096


def keep(own: socket.socket) -> None:
    kept: dict[int, str] = {}
    while True:
        message, fds, _, sender = socket.recv_fds(own, MESSAGE_BYTES_MAX, FDS_MAX)
        fields = dict(line.split("=", 1) for line in message.decode().splitlines() if "=" in line)
        name = fields.get("FDNAME", "stored")
        if "DROP" in fields:
            return
        if "GIVE" in fields:
            rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", kept))
            own.sendmsg([":".join(kept.values()).encode()], [rights], 0, sender)
        if fields.get("FDSTOREREMOVE") == "1":
            for fd in [fd for fd in kept if kept[fd] == name]:
                del kept[fd]
                os.close(fd)
        for fd in fds:
            if fields.get("FDSTORE") == "1" and not any(os.path.sameopenfile(fd, other) for other in kept):
                kept[fd] = name
            else:
                os.close(fd)


def run(own: socket.socket, path: str, command: list[str]) -> None:
    own.bind("")
    own.sendto(b"GIVE=1", path)
    names, fds, _, _ = socket.recv_fds(own, MESSAGE_BYTES_MAX, FDS_MAX)
    own.close()
    # Out of the way first: their numbers may be those that they are to get.
    moved = [fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, FIRST_FD + 2 * FDS_MAX) for fd in fds]
    for fd in fds:
        os.close(fd)
    for place, fd in enumerate(moved, FIRST_FD):
        os.dup2(fd, place)
    if fds:
        os.environ.update(LISTEN_FDS=str(len(fds)), LISTEN_PID=str(os.getpid()), LISTEN_FDNAMES=names.decode())
    os.environ["NOTIFY_SOCKET"] = path
    os.execvp(command[0], command)


def main(verb: str, path: str, *command: str) -> None:
    own = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    if verb == "keep":
        own.bind(path)
        if os.fork() == 0:
            os.setsid()
            keep(own)
    elif verb == "run":
        run(own, path, list(command))
    else:
        own.sendto(b"DROP=1", path)
        os.remove(path)


if __name__ == "__main__":
    main(*sys.argv[1:])
