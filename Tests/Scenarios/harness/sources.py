"""An operator's files on a host with set-up, and what the service says of them."""

import json
import re
import shlex

from .alarms import refusals, run_tick
from .authority import Authority
from .http import Connection
from .metrics import Metrics
from .polling import wait_until
from .systemd import FOLLOW_TIMER
from .tarball import command, shell
from .tls import client_context, leaf, leaf_of

LIVE = "/etc/vault-redirector"
# Set-up has to quote each of these characters, in the environment file and in a remedy.
ODD_DIRECTORY = "/root/it's my $HOME"


def command_after(words, remedy):
    """The first text between backticks that follows these words."""
    found = re.search(f"{re.escape(words)}[^`]*`([^`]*)`", remedy)
    assert found, remedy
    return found[1]


def command_for(directory, remedy):
    """The remedy's set-up command, with this directory in place of the placeholder."""
    command = command_after("run", remedy)
    assert "/PATH/TO/" in command, remedy
    return command.replace("/PATH/TO/", f"{directory}/")


class Site:
    """The timer runs, but only `tick` follows, so that no run meets a half-written pair."""

    def __init__(self, host, vault, directory):
        self.host = host
        self.authority = Authority(directory)
        self.tls = client_context(self.authority.certificate)
        self._vault = vault
        self.add_drop_in(FOLLOW_TIMER, "[Timer]\nOnActiveSec=\nOnActiveSec=1h\n")

    def run(self, script):
        text, code = shell(self.host, f"set -e\n{script}")
        assert code == 0, text
        return text

    def put(self, path, text, owner=0):
        self.run(f"printf %s {shlex.quote(text)} |"
                 f" install -D -o {owner} -m 600 /dev/stdin {shlex.quote(path)}")

    def add_drop_in(self, unit, text):
        """Replaces the one that this method has written before."""
        path = f"/etc/systemd/system/{unit}.d/test.conf"
        self.put(path, text)
        self.run(f"chmod 644 {path}; systemctl daemon-reload")

    def write(self, directory, owner=0, **properties):
        """Puts a new pair there, and returns its leaf."""
        pair = self.authority.issue(**properties)
        self.put(f"{directory}/chain.pem", pair.certificate.read_text(), owner)
        self.put(f"{directory}/key.pem", pair.key.read_text(), owner)
        return leaf_of(pair.certificate)

    def set_up(self, directory, flags=""):
        line = command(self._vault, flags).replace("ca.pem", "/root/ca.pem", 1)
        return self.run(f"cd {shlex.quote(directory)}; {line}")

    def tick(self):
        run_tick(self.host)

    def reload(self):
        """The exit code."""
        return shell(self.host, "systemctl reload vault-redirector")[1]

    def served(self):
        return leaf(self.host, self.tls)

    def wait_until_served(self, expected):
        wait_until("the new leaf", lambda: self.served() == expected, interval=0.1)

    def after(self, verb):
        self.host.systemctl(verb)
        return self.served()

    def refusals(self):
        """The lines of the file, without its version."""
        return (refusals(self.host) or "").splitlines()[1:]

    def metrics(self):
        with Connection(9090) as connection:
            return Metrics(connection.request("GET", "/metrics").body.decode())

    def diagnosis(self):
        """The exit code, and what the report says of sources: its checks that are not `ok`, and
        then its advice."""
        text, code = shell(self.host, "vault-redirector-diagnose --json 2>/dev/null")
        report = json.loads(text)
        checks = [each for each in report["checks"]
                  if each["check"] == "certificate_source" and each["status"] != "ok"]
        advice = [each | {"status": "advice"} for each in report["advice"]
                  if each["check"] == "source"]
        return code, checks + advice

    def remedy(self, status, cause):
        """That of the diagnosis's only finding, which must have this status and these words."""
        code, findings = self.diagnosis()
        assert [each["status"] for each in findings] == [status], findings
        assert cause in findings[0]["message"]
        assert code == (69 if status == "fail" else 0)
        print(findings[0]["message"], findings[0]["remedy"], sep="\n  ")
        return findings[0]["remedy"]

    def assert_nothing_to_report(self):
        assert self.refusals() == []
        assert self.diagnosis() == (0, [])
