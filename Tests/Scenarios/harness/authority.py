"""Certificates of every kind that tests need: expired, revoked, nameless, in the wrong order."""

import dataclasses
import datetime
import functools
import os
import pathlib
import subprocess

from .certs import NO_SYSTEM_CAS

P256 = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")
RSA = ("rsa:2048",)

LEAF = """\
basicConstraints=CA:FALSE
subjectAltName=DNS:localhost,IP:127.0.0.1
"""
NAMELESS = "basicConstraints=CA:FALSE\n"
CLIENT = "basicConstraints=CA:FALSE\nextendedKeyUsage=clientAuth\n"
AUTHORITY = """\
basicConstraints=critical,CA:TRUE
keyUsage=critical,keyCertSign,cRLSign
"""

CONFIGURATION = """\
[ca]
default_ca = this
[this]
database = {directory}/index
new_certs_dir = {directory}
rand_serial = yes
unique_subject = no
certificate = {certificate}
private_key = {key}
default_md = sha256
default_days = 400
default_crl_days = 30
policy = any
[any]
commonName = supplied
"""


@dataclasses.dataclass(frozen=True)
class Pair:
    """The PEM files of a certificate and its key."""

    certificate: pathlib.Path
    key: pathlib.Path

    @property
    def serial(self) -> str:
        """The serial number, written as in the metrics and the log."""
        return _serial(self.certificate.read_text())


@functools.cache
def _serial(certificate: str) -> str:
    output = _output(["openssl", "x509", "-noout", "-serial"], certificate)
    return output.strip().removeprefix("serial=")


class Authority:
    """A root CA, or an intermediate CA under `issuer`; its files are in a directory of its own."""

    def __init__(
        self, directory: pathlib.Path, name: str = "Root", issuer: "Authority" = None,
        kind: tuple[str, ...] = P256,
    ):
        self.directory = directory
        self.directory.mkdir(parents=True)
        self._count = 0
        if issuer:
            made = issuer.issue(name, kind, extensions=AUTHORITY)
            self.pair = Pair(directory / "ca.pem", directory / "ca-key.pem")
            self.pair.certificate.write_bytes(made.certificate.read_bytes())
            self.pair.key.write_bytes(made.key.read_bytes())
        else:
            self.pair = Pair(directory / "ca.pem", directory / "ca-key.pem")
            extensions = [word for line in AUTHORITY.splitlines() for word in ("-addext", line)]
            _output(
                ["openssl", "req", "-x509", "-nodes", "-days", "400", "-config", "/dev/null",
                 "-subj", f"/CN={name}", "-newkey", *kind, "-keyout", self.pair.key,
                 "-out", self.pair.certificate, *extensions])
        (directory / "index").write_text("")
        self._configuration = directory / "ca.conf"
        self._configuration.write_text(CONFIGURATION.format(
            directory=directory, certificate=self.pair.certificate, key=self.pair.key))

    @property
    def certificate(self) -> pathlib.Path:
        return self.pair.certificate

    def issue(
        self, name: str = "localhost", kind: tuple[str, ...] = P256, extensions: str = LEAF,
        start: datetime.timedelta = datetime.timedelta(hours=-1),
        end: datetime.timedelta = datetime.timedelta(days=365), key: pathlib.Path | None = None,
    ) -> Pair:
        """A certificate for `/CN=name`, valid from `start` to `end` relative to now.

        It has a new key, unless `key` names one.
        """
        self._count += 1
        base = self.directory / f"{self._count}"
        pair = Pair(base.with_suffix(".pem"), key or base.with_suffix(".key"))
        request, extension = base.with_suffix(".csr"), base.with_suffix(".ext")
        extension.write_text(extensions)
        how = ["-key", key] if key else ["-nodes", "-newkey", *kind, "-keyout", pair.key]
        _output(["openssl", "req", "-new", "-config", "/dev/null", "-subj", f"/CN={name}",
                 *how, "-out", request])
        first, last = _times(start, end)
        self._ca("-batch", "-notext", "-in", request, "-out", pair.certificate,
                 "-extfile", extension, "-startdate", first, "-enddate", last)
        pair.key.chmod(0o600)
        return pair

    def revoke(self, pair: Pair):
        self._ca("-revoke", pair.certificate)

    def revoke_many(self, count: int):
        """Revokes `count` serial numbers that no certificate has; each takes 50 bytes in a list."""
        with (self.directory / "index").open("a") as index:
            for number in range(count):
                # The numbers are far apart, so that a faulty search does not succeed by luck.
                serial = (number + 1) * 0x9E3779B97F4A7C15F39CC0605CEDC835 % (1 << 127)
                index.write(f"R\t351231000000Z\t250101000000Z\t{serial:032X}\tunknown\t/CN=many\n")

    def revocation_list(
        self, start: datetime.timedelta = datetime.timedelta(hours=-1),
        end: datetime.timedelta = datetime.timedelta(days=30), extensions: str = "",
    ) -> pathlib.Path:
        """A new file with the current list, valid from `start` to `end` relative to now."""
        self._count += 1
        path = self.directory / f"{self._count}.crl"
        first, last = _times(start, end)
        words = ["-gencrl", "-out", path, "-crl_lastupdate", first, "-crl_nextupdate", last]
        if extensions:
            configuration = path.with_suffix(".conf")
            configuration.write_text(f"{self._configuration.read_text()}[list]\n{extensions}")
            words += ["-crlexts", "list", "-config", configuration]
        self._ca(*words)
        return path

    def _ca(self, *arguments: object):
        _output(["openssl", "ca", "-config", self._configuration, *arguments])


def join(path: pathlib.Path, *parts: pathlib.Path) -> pathlib.Path:
    """Writes the contents of `parts`, in that order, to the file `path`."""
    path.write_bytes(b"".join(part.read_bytes() for part in parts))
    return path


def _times(*offsets: datetime.timedelta) -> list[str]:
    """As far apart as the offsets are: counted from one moment, or a second may pass between
    two."""
    now = datetime.datetime.now(datetime.timezone.utc)
    return [f"{now + offset:%Y%m%d%H%M%SZ}" for offset in offsets]


def _output(command: list, input: str = "") -> str:
    done = subprocess.run(
        command, input=input, capture_output=True, text=True, timeout=60,
        env=os.environ | NO_SYSTEM_CAS)
    assert done.returncode == 0, f"{command}: {done.stderr}"
    return done.stdout
