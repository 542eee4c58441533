"""What a release is made of: a commit, and Debian packages.

Files come from packages as the distribution has signed them, never from this machine: it may have
patched libraries, and trust CAs of its own.
"""

import dataclasses
import email
import functools
import hashlib
import io
import os
import pathlib
import re
import subprocess
import sys
import tarfile
import tempfile
import time

NAME = "vault-redirector"
ROOT = pathlib.Path(__file__).resolve().parents[3]
DOWNLOADS = ROOT / ".tools/debs"


def run(*command: object, **options) -> bytes:
    """The output of a command. If it fails, so does this program."""
    words = list(map(str, command))
    environment = {**os.environ, "LC_ALL": "C"}
    done = subprocess.run(words, stdout=subprocess.PIPE, env=environment, **options)
    if done.returncode != 0:
        sys.exit(f"failed: {' '.join(words)}")
    return done.stdout


def said(*command: object, **options) -> str:
    return run(*command, **options).decode().strip()


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


COMMIT = said("git", "-C", ROOT, "describe", "--always", "--dirty", "--abbrev=40", "--exclude=*")
# Every date in a release is that of the commit.
EPOCH = int(said("git", "-C", ROOT, "log", "-1", "--format=%ct"))
DATE = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(EPOCH))


@dataclasses.dataclass
class File:
    data: bytes = b""
    mode: int = 0o644
    link: str = ""

    def write(self, path: pathlib.Path):
        path.parent.mkdir(parents=True, exist_ok=True)
        if self.link:
            path.symlink_to(self.link)
        else:
            path.write_bytes(self.data)
            path.chmod(self.mode)


def in_usr(path: str) -> str:
    """Where a file really is: /lib and /lib64 are links into /usr."""
    return re.sub(r"^(?=/lib(64)?/)", "/usr", os.path.normpath(os.path.join("/", path)))


class Package:
    """A .deb: the fields of its control file, and its files by their paths."""

    def __init__(self, path: pathlib.Path):
        self.sha256 = sha256(path.read_bytes())
        self.control = said("dpkg-deb", "--field", path)
        self.fields = email.message_from_string(self.control)
        self.name, self.version = self.fields["Package"], self.fields["Version"]
        self.architecture = self.fields["Architecture"]
        self.source = self.fields.get("Source", self.name).split()[0]
        self.files: dict[str, File] = {}
        with tarfile.open(fileobj=io.BytesIO(run("dpkg-deb", "--fsys-tarfile", path))) as tar:
            for entry in tar:
                if entry.issym():
                    self.files[in_usr(entry.name)] = File(link=entry.linkname)
                elif not entry.isdir():
                    self.files[in_usr(entry.name)] = File(tar.extractfile(entry).read(), entry.mode)

    @property
    def copyright(self) -> File:
        """Packages of one source may share this file, by a link to another one's directory."""
        directory = f"/usr/share/doc/{self.name}"
        if directory in self.files:
            return download(self.files[directory].link)[0].copyright
        return self.files[f"{directory}/copyright"]


@functools.cache
def download(*names: str) -> list[Package]:
    """The newest packages in apt's lists. One from an earlier run must have the checksum there."""
    DOWNLOADS.mkdir(parents=True, exist_ok=True)
    # apt says nothing of packages that are in its working directory already.
    with tempfile.TemporaryDirectory(dir=DOWNLOADS) as empty:
        listed = said(
            "apt-get", "download", "--print-uris", "-oAcquire::ForceHash=SHA256", *names, cwd=empty)
        sums = {
            DOWNLOADS / file: digest
            for file, digest in re.findall(r"(\S+) \d+ SHA256:(\w+)", listed)}
        missing = [
            path.name.split("_")[0] for path, digest in sums.items()
            if not path.exists() or sha256(path.read_bytes()) != digest]
        if missing:
            print("downloading", *missing, "(to .tools)", file=sys.stderr)
            run("apt-get", "download", "-oAPT::Sandbox::User=root", *missing, cwd=empty)
            for path in pathlib.Path(empty).iterdir():
                path.replace(DOWNLOADS / path.name)
    return [Package(path) for path in sorted(sums)]


def owners(*paths: str) -> list[str]:
    """The packages that have installed these files on this machine, in /lib or in /usr/lib."""
    patterns = ["*" + os.path.normpath(path).removeprefix("/usr") for path in paths]
    return sorted(set(re.findall(r"(?m)^([^\s:]+):", said("dpkg-query", "--search", *patterns))))


def inspect(file: File, *command: str) -> str:
    """What a command says about a file."""
    with tempfile.TemporaryDirectory() as directory:
        path = pathlib.Path(directory, "file")
        File(file.data, 0o700).write(path)
        return said(*command, path)
