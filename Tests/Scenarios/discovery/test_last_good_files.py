"""While a CA file or a client certificate is unusable, new connections use its last good form."""

import shutil
import signal
import subprocess

import pytest

from harness.authority import CLIENT, Authority
from harness.discovery import wait_for_node, wait_for_target
from harness.metrics import scrape
from harness.polling import wait_until
from harness.status import status
from harness.vault import StandInVault


class Site:
    """Two nodes that require a client certificate, and close the connection after each probe."""

    def __init__(self, directory, certificates):
        self.clients = Authority(directory / "clients")
        self.pair = self.clients.issue(extensions=CLIENT)
        # This name sorts after every hash, so the file is read through a link of `openssl rehash`.
        self.ca = directory / "cas/vault.pem"
        self.ca.parent.mkdir()
        shutil.copy(certificates.ca, self.ca)
        self.other_ca = self.ca.with_name("other.pem")
        shutil.copy(self.clients.certificate, self.other_ca)
        self.nodes = [
            StandInVault(certificates, code, client_ca=self.clients.certificate, keeps_alive=False)
            for code in (200, 429)]


@pytest.fixture
def site(tmp_path, certificates):
    site = Site(tmp_path, certificates)
    with site.nodes[0], site.nodes[1]:
        yield site


def empty_the_directory(site):
    site.ca.unlink()
    site.other_ca.unlink()


def empty_every_file(site):
    site.ca.write_text("")
    site.other_ca.write_text("")


def weaken(site):
    weak = site.clients.issue("weak", extensions=CLIENT, kind=("rsa:512",))
    shutil.copy(weak.certificate, site.pair.certificate)
    shutil.copy(weak.key, site.pair.key)


FAILS, STARTS = "The next start would fail: ", "A file is unusable: "
IN_USE = ". The earlier content is still in use"
DAMAGES = {
    "deleted CA": ("VAULT_CACERT", lambda site: site.ca.unlink(), FAILS),
    "empty CA": ("VAULT_CACERT", lambda site: site.ca.write_text(""), FAILS),
    "deleted directory": ("VAULT_CAPATH", lambda site: shutil.rmtree(site.ca.parent), FAILS),
    "empty directory": ("VAULT_CAPATH", empty_the_directory, STARTS),
    "only empty files in a directory": ("VAULT_CAPATH", empty_every_file, STARTS),
    "deleted key": ("VAULT_CACERT", lambda site: site.pair.key.unlink(), FAILS),
    "empty certificate": ("VAULT_CACERT", lambda site: site.pair.certificate.write_text(""), FAILS),
    "another key": (
        "VAULT_CACERT", lambda site: shutil.copy(site.clients.pair.key, site.pair.key), STARTS),
    "weak key": ("VAULT_CACERT", weaken, STARTS),
}


def file_problems(run):
    return [each["text"] for each in status(run)["problems"]
            if each["text"].startswith((FAILS, STARTS))]


@pytest.mark.parametrize(("variable", "damage", "effect"), DAMAGES.values(), ids=DAMAGES)
def test_a_failover_is_followed_and_the_file_is_named(probing, site, variable, damage, effect):
    old, new = site.nodes
    files = {path: path.read_bytes()
             for path in (site.ca, site.other_ca, site.pair.certificate, site.pair.key)}
    watching = probing("--vault-addr", f"{old.origin},{new.origin}", environment={
        "VAULT_CACERT": "", variable: str(site.ca.parent if "PATH" in variable else site.ca),
        "VAULT_CLIENT_CERT": str(site.pair.certificate), "VAULT_CLIENT_KEY": str(site.pair.key)})
    run = watching.run
    wait_until("the first node", lambda: watching.origin() == old.origin)

    damage(site)
    old.status, new.status = 429, 200
    wait_until("the second node", lambda: watching.origin() == new.origin)
    run.signal(signal.SIGHUP)  # Otherwise the files are checked twice a minute.
    problems = wait_until("the problem", lambda: file_problems(run))
    assert all(each.startswith(effect) and each.endswith(IN_USE) for each in problems), problems
    if damage is empty_every_file:
        assert all(f"{path}: is empty" in "".join(problems) for path in (site.ca, site.other_ca))
        assert len(problems) == 3 and f"{site.ca.parent}: " in problems[0], problems
    else:
        assert len(problems) == 1, problems
    assert scrape(run)("tls_reload_consecutive_failures") == len(problems)

    site.ca.parent.mkdir(exist_ok=True)
    for path, content in files.items():
        path.write_bytes(content)
    run.signal(signal.SIGHUP)
    wait_until("the problem's end", lambda: not file_problems(run))
    assert scrape(run)("tls_reload_consecutive_failures") == 0


def comment_out(path):
    path.write_text("".join(f"# {line}\n" for line in path.read_text().splitlines()))


WITHDRAWALS = {
    "deleted": lambda path: path.unlink(),
    "emptied": lambda path: path.write_text(""),
    "commented out": comment_out,
}


@pytest.mark.parametrize("has_links", [False, True], ids=["plain", "rehashed"])
@pytest.mark.parametrize("withdraw", WITHDRAWALS.values(), ids=WITHDRAWALS)
def test_a_ca_that_is_withdrawn_from_a_directory_is_no_longer_trusted(
    probing, site, withdraw, has_links
):
    node, _ = site.nodes
    directory = site.ca.parent
    if has_links:
        subprocess.run(["openssl", "rehash", directory], check=True)
        assert site.ca.resolve() in [link.resolve() for link in directory.glob("*.0")]
    watching = probing("--vault-addr", node.origin, environment={
        "VAULT_CACERT": "", "VAULT_CAPATH": str(directory),
        "VAULT_CLIENT_CERT": str(site.pair.certificate), "VAULT_CLIENT_KEY": str(site.pair.key)})
    wait_for_target(watching, node.origin)

    content = site.ca.read_bytes()
    withdraw(site.ca)
    wait_for_node(watching, node.origin, "untrusted")

    site.ca.write_bytes(content)
    wait_for_node(watching, node.origin, "active")


def test_a_file_that_was_never_good_has_no_earlier_content(probing, site):
    node, _ = site.nodes
    shutil.copy(site.clients.pair.key, site.pair.key)
    run = probing("--vault-addr", node.origin, environment={
        "VAULT_CLIENT_CERT": str(site.pair.certificate), "VAULT_CLIENT_KEY": str(site.pair.key),
    }).run
    (problem,) = wait_until("the problem", lambda: file_problems(run))
    assert problem.startswith(STARTS) and IN_USE not in problem, problem
