"""Builds certificates byte by byte, for encodings that `openssl` would not write."""

import base64
import dataclasses
import datetime
import pathlib
import subprocess

NULL, TRUE = b"\x05\x00", b"\x01\x01\xff"
UTF8, PRINTABLE = 0x0C, 0x13
DIGESTS = {"sha256": 1, "sha384": 2, "sha512": 3, "sha3-256": 8}  # Below NIST's arc for them.
SIGNATURES = {
    ("EC", "sha1"): "1.2.840.10045.4.1", ("EC", "sha224"): "1.2.840.10045.4.3.1",
    ("EC", "sha256"): "1.2.840.10045.4.3.2", ("EC", "sha384"): "1.2.840.10045.4.3.3",
    ("EC", "sha512"): "1.2.840.10045.4.3.4", ("RSA", "sha224"): "1.2.840.113549.1.1.14",
    ("RSA", "sha256"): "1.2.840.113549.1.1.11", ("RSA", "sha512"): "1.2.840.113549.1.1.13",
    ("RSA", "sha512-256"): "1.2.840.113549.1.1.16",
    ("RSA", "sha3-256"): "2.16.840.1.101.3.4.3.14",
    ("ED25519", "sha256"): "1.3.101.112", ("ED448", "sha256"): "1.3.101.113",
}


def value(tag, *parts):
    content = b"".join(parts)
    if len(content) < 0x80:
        return bytes([tag, len(content)]) + content
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8, "big")
    return bytes([tag, 0x80 | len(length)]) + length + content


def sequence(*parts):
    return value(0x30, *parts)


def integer(number, tag=0x02):
    return value(tag, number.to_bytes(number.bit_length() // 8 + 1, "big", signed=True))


def oid(dotted):
    first, second, *rest = map(int, dotted.split("."))
    content = b""
    for arc in (40 * first + second, *rest):
        shifts = range(max(arc.bit_length() - 1, 0) // 7 * 7, -1, -7)
        content += bytes(arc >> shift & 0x7F | (0x80 if shift else 0) for shift in shifts)
    return value(0x06, content)


def name(*attributes):
    """Each attribute is a type, and an encoded value."""
    return sequence(*(value(0x31, sequence(oid(kind), text)) for kind, text in attributes))


def extension(kind, content, critical=b""):
    return sequence(oid(kind), critical, value(0x04, content))


def openssl(*words, data=b""):
    return subprocess.run(
        ["openssl", *map(str, words)], input=data, capture_output=True, check=True).stdout


@dataclasses.dataclass(frozen=True)
class Key:
    algorithm: str
    path: pathlib.Path
    public: bytes

    @classmethod
    def generate(cls, path, algorithm, *options):
        settings = [word for option in options for word in ("-pkeyopt", option)]
        openssl("genpkey", "-algorithm", algorithm, *settings, "-out", path)
        return cls(algorithm, path, openssl("pkey", "-in", path, "-pubout", "-outform", "DER"))


@dataclasses.dataclass
class Certificate:
    """Valid for a day. Its fields are encoded values, and `extensions` has them by any label."""

    subject: bytes
    key: Key
    extensions: dict[str, bytes]
    issuer: "Certificate | None" = None
    # In place of the issuer's subject, and of the key's own public part.
    issuer_name: bytes = b""
    public: bytes = b""
    serial: bytes = integer(7)
    version: int = 3
    digest: str = "sha256"
    # For RSA-PSS: the length of the salt, and the digest of the mask.
    pss: tuple[int, str] | None = None

    def pem(self) -> bytes:
        issuer = self.issuer or self
        algorithm, options = self._signature(issuer.key.algorithm)
        now = datetime.datetime.now(datetime.timezone.utc)
        validity = [value(0x17, f"{now + datetime.timedelta(days):%y%m%d%H%M%SZ}".encode())
                    for days in (-1, 1)]
        is_current = self.version == 3
        signed = sequence(
            value(0xA0, integer(2)) if is_current else b"", self.serial, algorithm,
            self.issuer_name or issuer.subject, sequence(*validity), self.subject,
            self.public or self.key.public,
            value(0xA3, sequence(*self.extensions.values())) if is_current else b"")
        # An Edwards key signs only from a file.
        scratch = issuer.key.path.with_suffix(".tbs")
        scratch.write_bytes(signed)
        signature = openssl(
            "pkeyutl", "-sign", "-rawin", "-inkey", issuer.key.path, "-in", scratch, *options)
        text = base64.encodebytes(sequence(signed, algorithm, value(0x03, b"\0", signature)))
        return b"-----BEGIN CERTIFICATE-----\n" + text + b"-----END CERTIFICATE-----\n"

    def _signature(self, key_type):
        """The algorithm's identifier, and the options of `openssl pkeyutl` for it."""
        options = [] if key_type.startswith("ED") else ["-digest", self.digest]
        if not self.pss and key_type != "RSA-PSS":
            parameters = NULL if key_type == "RSA" else b""
            return sequence(oid(SIGNATURES[key_type, self.digest]), parameters), options
        salt, mask = self.pss or (32, self.digest)
        digest, mask_digest = (
            sequence(oid(f"2.16.840.1.101.3.4.2.{DIGESTS[each]}"), NULL)
            for each in (self.digest, mask))
        parameters = sequence(
            value(0xA0, digest), value(0xA1, sequence(oid("1.2.840.113549.1.1.8"), mask_digest)),
            value(0xA2, integer(salt)) if salt != 20 else b"")
        for option in ("rsa_padding_mode:pss", f"rsa_pss_saltlen:{salt}", f"rsa_mgf1_md:{mask}"):
            options += ["-pkeyopt", option]
        return sequence(oid("1.2.840.113549.1.1.10"), parameters), options
