"""Of the key files that were read, only the keys in use are left in the process's memory.

Neither the text of a file nor its decoded bytes are left. OpenSSL stores the numbers of a private
key with their bytes reversed, so bytes in the order of the file are a copy.
"""

import base64
import os
import pathlib
import re
import signal

import pytest

from harness.authority import Authority
from harness.log import event
from harness.memory import writable_memory
from harness.polling import wait_until
from harness.preload import preload

pytestmark = pytest.mark.no_sanitizer("scans the address space")

RELOADS = 3
ZEROS = re.compile(rb"\0{64,}")
# A ticket key begins with a name, which is no secret. Two keys of the same length follow.
NAME_BYTES = 16
# The length of the pieces that the test looks for: too long to occur elsewhere by chance.
PIECE = 32
# The ticket key file has five keys, of which the last three are used.
KEYS, KEYS_IN_USE = 5, 3


def memory(run) -> bytes:
    """All memory that the process can write to, without long runs of zeros."""
    return ZEROS.sub(bytes(64), writable_memory(run))


def pieces(content: bytes, size: int) -> list[bytes]:
    return [content[at:at + size] for at in range(0, len(content) - size + 1, size)]


def private_bytes(key: bytes, kind: str) -> bytes:
    """The bytes of a PKCS #8 key in PEM that its certificate does not show.

    For an EC key that is the private number, for an RSA key all that follows the public exponent.
    """
    der = base64.b64decode(b"".join(line for line in key.splitlines() if not line.startswith(b"-")))
    start = der.index(b"\x04\x20" if kind == "ec" else b"\x02\x03\x01\x00\x01")
    return der[start + 2:start + 34] if kind == "ec" else der[start + 5:]


class Files:
    """Keys of both types with their certificates, and ticket keys; `replace` writes new ones."""

    def __init__(self, directory: pathlib.Path, size: int, is_combined: bool):
        self.authority = Authority(directory / "ca")
        self.directory, self.size, self.is_combined = directory, size, is_combined
        self.replace()

    def replace(self):
        self.tickets = [os.urandom(self.size) for _ in range(KEYS)]
        lines = [base64.b64encode(key) for key in self.tickets]
        self._put("tickets", b"\n".join(lines) + b"\n")
        self.copies = [piece for line in lines for piece in pieces(line, PIECE)]
        for kind, how in (("ec", {}), ("rsa", {"kind": ("rsa:2048",)})):
            pair = self.authority.issue(**how)
            key = pair.key.read_bytes()
            whole = [line for line in key.splitlines()[2:] if len(line) == 64]
            self.copies += [piece for line in whole for piece in pieces(line, PIECE)]
            self.copies += pieces(private_bytes(key, kind), PIECE // 2)
            if kind == "ec":
                self.number = private_bytes(key, kind)[::-1]
            self._put(f"{kind}.key", key)
            # The certificate's file may contain the key, too.
            chain = key if self.is_combined else b""
            self._put(f"{kind}.pem", chain + pair.certificate.read_bytes())

    def _put(self, name: str, content: bytes):
        new = self.directory / "new"
        new.touch(mode=0o600)
        new.write_bytes(content)
        new.rename(self.directory / name)


def copies(key: bytes, memory: bytes) -> set[int]:
    """How often each half of a ticket key is in memory."""
    secret = key[NAME_BYTES:]
    half = len(secret) // 2
    return {memory.count(secret[:half]), memory.count(secret[half:])}


def what_is_wrong(run, forbidden, unused, used) -> list[str]:
    """What is in memory but must not be, and what must be in memory but is not."""
    found = memory(run)
    wrong = [f"a piece of a file: {piece}" for piece in forbidden if piece in found]
    wrong += ["a ticket key that is not used" for key in unused if copies(key, found) != {0}]
    return wrong + ["no single ticket key in use" for key in used if copies(key, found) != {1}]


# With this library, freed memory keeps its content. Otherwise its next owner might overwrite a copy
# by chance.
NOTHING_IS_USED_AGAIN = r"""
#define _GNU_SOURCE
#include <malloc.h>
#include <string.h>

void free(void *memory) { (void)memory; }

void *realloc(void *old, size_t size) {
    void *new = malloc(size);
    size_t had = old ? malloc_usable_size(old) : 0;
    if (new && old) memcpy(new, old, had < size ? had : size);
    return new;
}
"""


@pytest.fixture(scope="module")
def hoarding(tmp_path_factory) -> dict[str, str]:
    return preload(tmp_path_factory.mktemp("hoarding"), NOTHING_IS_USED_AGAIN)


def test_keys_though_freed_memory_is_used_again(serving, tmp_path):
    assert_only_keys_in_use(serving, tmp_path, 80)


@pytest.mark.parametrize(
    ("size", "is_combined"), [(48, False), (80, True)], ids=["apart", "with their certificates"])
def test_keys(serving, tmp_path, hoarding, size, is_combined):
    assert_only_keys_in_use(serving, tmp_path, size, is_combined, environment=hoarding)


def test_keys_that_are_kept_for_the_next_process(serving, tmp_path, hoarding):
    """The first process writes the file, and the second one reads it and writes it again."""
    kept = tmp_path / "kept"
    for _ in range(2):
        before = kept.stat().st_ino if kept.exists() else None
        run = serving("--ticket-key-state", kept, environment=hoarding)
        wait_until("a new file", lambda: kept.exists() and kept.stat().st_ino != before)
        # The key is between a head of 38 bytes and a checksum of 32.
        key = kept.read_bytes()[38:-32]
        assert len(key) == 80
        wait_until("a single copy", lambda: copies(key, memory(run)) == {1}, interval=0.2)
        run.stop()


def assert_only_keys_in_use(serving, tmp_path, size, is_combined=False, **options):
    files = Files(tmp_path, size, is_combined)
    names = (
        "-c", "ec.pem", "-k", "ec.key", "-c", "rsa.pem", "-k", "rsa.key",
        "--ticket-key-file", "tickets")
    run = serving(
        *(name if name.startswith("-") else tmp_path / name for name in names),
        "--cert-watch", "off", tls=False, **options)
    forbidden, unused, is_reload = [], [], event("certificate_reloaded")
    for count in range(RELOADS + 1):
        if count:
            unused += used
            # A private key that is replaced goes, although no client has connected since.
            forbidden.append(files.number)
            files.replace()
            run.signal(signal.SIGHUP)
            # A reload in progress has copies, so the scan waits for the line of each certificate.
            wait_until("the reload", lambda: sum(map(is_reload, run.lines)) == 2 * count)
        forbidden += files.copies
        unused += files.tickets[:-KEYS_IN_USE]
        used = files.tickets[-KEYS_IN_USE:]
        assert not what_is_wrong(run, forbidden, unused, used)
