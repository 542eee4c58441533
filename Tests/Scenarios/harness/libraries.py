"""One client for each TLS library, because each builds a certification path in its own way."""

import pathlib
import subprocess

JAVA = """\
import java.io.FileInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.*;

public class Connect {
  public static void main(String[] words) throws Exception {
    KeyStore roots = KeyStore.getInstance(KeyStore.getDefaultType());
    roots.load(null);
    roots.setCertificateEntry("root",
        CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(words[1])));
    TrustManagerFactory trust =
        TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(roots);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(null, trust.getTrustManagers(), null);
    int port = Integer.parseInt(words[0]);
    SSLSocketFactory sockets = context.getSocketFactory();
    try (SSLSocket socket = (SSLSocket) sockets.createSocket("127.0.0.1", port)) {
      socket.startHandshake();
    }
  }
}
"""


def _connect(*words):
    done = subprocess.run(
        list(map(str, words)), stdin=subprocess.DEVNULL, capture_output=True, text=True,
        timeout=120, check=False)
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"


def connect_with_curl(port, root, name="localhost"):
    _connect("curl", "-sS", "--cacert", root, "--connect-to", f"::127.0.0.1:{port}",
             f"https://{name}/")


def connect_with_gnutls(port, root, name="localhost"):
    _connect("gnutls-cli", "--x509cafile", root, "--verify-hostname", name, "-p", port, "127.0.0.1")


def compile_java(directory: pathlib.Path):
    """Returns a function like those above, which checks no name."""
    (directory / "Connect.java").write_text(JAVA)
    subprocess.run(["javac", directory / "Connect.java"], check=True)
    return lambda port, root: _connect("java", "-cp", directory, "Connect", port, root)
