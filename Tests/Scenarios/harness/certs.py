"""Development certificates, as scripts/make-certs makes them."""

import os
import pathlib
import ssl
import subprocess

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
# The openssl command spends most of its time loading them, even where it verifies nothing.
NO_SYSTEM_CAS = {"SSL_CERT_FILE": os.devnull}


class Certificates:
    """The files in one directory; certs/README.md describes each."""

    def __init__(self, directory: pathlib.Path):
        self.directory = pathlib.Path(directory)
        self.ca = self.directory / "ca.pem"
        self.chain = self.directory / "chain.pem"
        self.key = self.directory / "key.pem"
        self.rsa_chain = self.directory / "rsa-chain.pem"
        self.rsa_key = self.directory / "rsa-key.pem"

    @classmethod
    def make(cls, directory: pathlib.Path, *names: str, rsa_bits: int = 2048) -> "Certificates":
        """Makes the files that are missing in `directory`, for loopback and the names given."""
        command = [REPOSITORY / "scripts" / "make-certs", "--dir", directory]
        command += ["--rsa-bits", str(rsa_bits), *names]
        subprocess.run(
            command, check=True, stdout=subprocess.DEVNULL, env=os.environ | NO_SYSTEM_CAS)
        return cls(directory)

    def client_context(self) -> ssl.SSLContext:
        """For clients that trust only our root."""
        return ssl.create_default_context(cafile=self.ca)
