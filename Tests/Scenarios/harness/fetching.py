"""Fetches a redirect with another program, such as curl or a Go client, and checks its output."""

import os
import pathlib
import subprocess

from .certs import REPOSITORY, Certificates
from .redirector import Redirector
from .vault import StandInVault

TARGET = "/v1/secret/data/app?version=2"
REQUEST = f"GET {TARGET} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"

GO = """
package main

import (
    "crypto/tls"
    "crypto/x509"
    "fmt"
    "net/http"
    "os"
)

func main() {
    pem, _ := os.ReadFile(os.Args[2])
    roots := x509.NewCertPool()
    roots.AppendCertsFromPEM(pem)
    for name, version := range map[string]uint16{"1.2": tls.VersionTLS12, "1.3": tls.VersionTLS13} {
        config := &tls.Config{RootCAs: roots, MinVersion: version, MaxVersion: version,
            ClientSessionCache: tls.NewLRUClientSessionCache(1)}
        // As Vault's api package does: h2 is offered before http/1.1.
        transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}
        client := &http.Client{Transport: transport,
            CheckRedirect: func(*http.Request, []*http.Request) error {
                return http.ErrUseLastResponse
            }}
        for attempt := 0; attempt < 2; attempt++ {
            response, err := client.Get(os.Args[1])
            if err != nil {
                fmt.Println(name, err)
                os.Exit(1)
            }
            response.Body.Close()
            client.CloseIdleConnections()
            fmt.Println(name, response.StatusCode, response.Header.Get("Location"), response.Proto,
                response.TLS.Version == version, response.TLS.NegotiatedProtocol,
                response.TLS.DidResume)
        }
    }
}
"""


def client(
    *command: object, sends: str | None = None, environment: dict[str, str] | None = None
) -> str:
    """Runs a client until it ends, and returns its output."""
    done = subprocess.run(
        [str(word) for word in command], input=sends, stdin=None if sends else subprocess.DEVNULL,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300, env=environment)
    assert done.returncode == 0, done.stdout
    return done.stdout


def check(output: str, vault: StandInVault) -> None:
    lines = [line.rstrip("\r") for line in output.splitlines()]
    assert any(line.endswith("HTTP/1.1 307 Temporary Redirect") for line in lines), output
    assert f"Location: {vault.origin}{TARGET}" in lines


def go(run: Redirector, certificates: Certificates, tmp_path: pathlib.Path) -> str:
    """Fetches twice with each version of TLS, and returns a line about each answer."""
    (tmp_path / "fetch.go").write_text(GO)
    # Go before 1.17 makes no module for a single file. The program uses only Go's own library.
    environment = os.environ | {
        "GO111MODULE": "off", "GOFLAGS": "", "GOCACHE": str(REPOSITORY / ".tools/go-cache"),
        "GOTOOLCHAIN": "local", "CGO_ENABLED": "0"}
    # Without a module, Go behaves like 1.20, which had no post-quantum group.
    environment["GODEBUG"] = "tlsmlkem=1"
    return client(
        "go", "run", tmp_path / "fetch.go", f"https://127.0.0.1:{run.port}{TARGET}",
        certificates.ca, environment=environment)
