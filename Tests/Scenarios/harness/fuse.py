"""A FUSE mount that hangs."""

import contextlib
import os
import select
import struct
import subprocess

import pytest

from .background import repeating

INIT = 26


@contextlib.contextmanager
def hung_mount(host, path):
    """Mounts a file system in the container, whose server takes requests and never responds. No
    signal ends a process that waits for one. Yields the opcodes of those requests."""
    try:
        device = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK)
    except OSError as error:
        pytest.skip(f"platform lacks FUSE: {error}")
    taken = []

    def serve():
        if not select.select([device], [], [], 0.05)[0]:
            return
        with contextlib.suppress(BlockingIOError):
            _, opcode, unique = struct.unpack_from("IIQ", os.read(device, 1 << 20))
            if opcode == INIT:
                # fuse_out_header, and fuse_init_out with only the protocol's version.
                os.write(device, struct.pack("IiQII56x", 80, 0, unique, 7, 31))
            else:
                taken.append(opcode)

    try:
        subprocess.run(
            ["nsenter", "--target", str(host.pid), "--mount", "--pid", "mount", "-i", "-t", "fuse",
             "-o", f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other", "hung", path],
            pass_fds=[device], check=True)
        with repeating(serve):
            yield taken
    finally:
        os.close(device)
