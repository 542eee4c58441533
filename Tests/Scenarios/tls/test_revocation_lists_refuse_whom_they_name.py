"""Revocation lists refuse the clients that they revoke, and no others.

That holds for each way in which a CA, its intermediate and their lists may be in the files. What
refuses all clients of a CA is a warning at the start.
"""

import datetime

import pytest

from harness.authority import AUTHORITY, CLIENT, RSA, Authority, join
from harness.http import Connection, ConnectionEnded
from harness.log import event
from harness.tls import client_context

DAYS = datetime.timedelta(days=1)
# Real lists name the key that has signed them.
NAMED = "authorityKeyIdentifier=keyid:always\n"
USERS = "issuingDistributionPoint=critical,@point\n[point]\nonlyuser=TRUE\n"


@pytest.fixture
def is_served(serving, certificates, tmp_path):
    """Starts a run with these CAs and lists; returns it, and a function that asks as a client."""

    def start(authorities, lists=(), **options):
        words = ["--client-ca", join(tmp_path / "ca.pem", *authorities)]
        if lists:
            words += ["--client-crl", join(tmp_path / "crl.pem", *lists)]
        run = serving(*words, **options)

        def ask(pair, *chain) -> bool:
            shown = join(tmp_path / "shown.pem", pair.certificate, *chain)
            context = client_context(certificates.ca, shown, pair.key)
            try:
                with Connection(run.port, tls=context, seconds=60) as connection:
                    return connection.request("GET", "/v1/x").status == 307
            except (OSError, ConnectionEnded):
                return False

        return run, ask

    return start


@pytest.fixture
def root(tmp_path):
    return Authority(tmp_path / "root")


@pytest.fixture
def team(tmp_path, root):
    """An intermediate of `root`, whose certificate has an identifier of its key."""
    team = Authority(tmp_path / "team", "Team", issuer=root)
    again = root.issue(
        "Team", extensions=f"{AUTHORITY}subjectKeyIdentifier=hash\n", key=team.pair.key)
    team.certificate.write_bytes(again.certificate.read_bytes())
    return team


@pytest.mark.parametrize("extensions", ["", NAMED], ids=["nameless", "named"])
@pytest.mark.parametrize("has_root", [True, False])
def test_an_intermediate_beside_the_list_of_its_root(is_served, root, team, has_root, extensions):
    authorities = [root.certificate] * has_root + [team.certificate]
    member, leaving = (team.issue(name, extensions=CLIENT) for name in ("member", "leaving"))
    team.revoke(leaving)
    ofTeam = team.revocation_list(extensions=extensions)
    for scope in ("", USERS):
        _, ask = is_served(
            authorities, [root.revocation_list(extensions=extensions + scope), ofTeam])
        assert ask(member) and ask(member, team.certificate)
        assert not ask(leaving)
    root.revoke(team.pair)
    _, ask = is_served(authorities, [root.revocation_list(extensions=extensions), ofTeam])
    assert not ask(member) and not ask(member, team.certificate)


@pytest.mark.parametrize("extensions", ["", USERS], ids=["complete", "partial"])
@pytest.mark.parametrize("start", [-4 * DAYS, DAYS], ids=["expired", "early"])
def test_an_old_list_beside_a_newer_one(is_served, root, start, extensions):
    """The newer one counts too, although only the old one is valid now."""
    member, leaving = (root.issue(name, extensions=CLIENT) for name in ("member", "leaving"))
    old = root.revocation_list(start=-20 * DAYS, end=300 * DAYS, extensions=extensions)
    root.revoke(leaving)
    new = root.revocation_list(start=start, end=start + 3 * DAYS, extensions=extensions)
    for lists in ([old, new], [new, old]):
        run, ask = is_served([root.certificate], lists)
        assert ask(member) and not ask(leaving)
        if start < 0 * DAYS:
            run.wait_for_event("crl_expired")


def test_two_lists_of_one_ca_revoke_together(is_served, root):
    """Clusters of Vault with performance replication share a CA, but each has its own list."""
    member, *leaving = (root.issue(name, extensions=CLIENT) for name in ("member", "one", "two"))
    lists = []
    for client in leaving:
        (root.directory / "index").write_text("")
        root.revoke(client)
        lists.append(root.revocation_list(extensions=NAMED))
    _, ask = is_served([root.certificate], lists)
    assert ask(member) and not any(map(ask, leaving))


def test_a_new_key_revokes_what_the_old_one_has_signed(is_served, root, team, tmp_path):
    """The CA has one database, and signs its only list with the new key."""
    new = Authority(tmp_path / "new")
    member, leaving = (
        team.issue("member", extensions=CLIENT), root.issue("one", extensions=CLIENT))
    last = root.revocation_list(start=-2 * DAYS, extensions=NAMED)
    root.revoke(team.pair)
    root.revoke(leaving)
    (new.directory / "index").write_text((root.directory / "index").read_text())
    lists = [last, new.revocation_list(extensions=NAMED), team.revocation_list(extensions=NAMED)]
    for authorities in ([new, team], [root, new, team]):
        _, ask = is_served([one.certificate for one in authorities], lists)
        assert not ask(member) and not ask(leaving)


@pytest.mark.parametrize("start", [-4 * DAYS, DAYS], ids=["expired", "early"])
def test_the_list_of_a_new_key_beside_that_of_the_old_one(is_served, root, tmp_path, start):
    """Clients send the new CA certificate, which the old key has signed."""
    new = Authority(tmp_path / "new")
    identified = "subjectKeyIdentifier=hash\nauthorityKeyIdentifier=keyid:always\n"
    cross = root.issue("Root", extensions=AUTHORITY + identified, key=new.pair.key)
    leaving = new.issue("leaving", extensions=f"{CLIENT}authorityKeyIdentifier=keyid:always\n")
    new.revoke(leaving)
    _, ask = is_served([root.certificate], [
        root.revocation_list(start=-9 * DAYS, end=300 * DAYS, extensions=NAMED),
        new.revocation_list(start=start, end=start + 3 * DAYS, extensions=NAMED)])
    assert not ask(leaving, cross.certificate)


@pytest.mark.parametrize("extensions", ["", NAMED], ids=["nameless", "named"])
@pytest.mark.parametrize("start", [-4 * DAYS, DAYS], ids=["expired", "early"])
def test_an_intermediate_beside_an_invalid_list_of_its_root(
    is_served, root, team, start, extensions
):
    """Roots are often offline, and their lists late."""
    late = root.revocation_list(start=start, end=start + 3 * DAYS, extensions=extensions)
    _, ask = is_served(
        [root.certificate, team.certificate], [late, team.revocation_list(extensions=extensions)])
    assert ask(team.issue("member", extensions=CLIENT))


def test_the_cas_below_a_revoked_one_are_refused_with_it(is_served, root, team, tmp_path):
    """Vault's `ca_chain` has all of them, and a client's chain ends at the lowest."""
    group = Authority(tmp_path / "group", "Group", issuer=team)
    desk = Authority(tmp_path / "desk", "Desk", issuer=group)
    member, other = (each.issue("member", extensions=CLIENT) for each in (desk, root))
    for is_revoked in (False, True):
        if is_revoked:
            root.revoke(team.pair)
        every = [desk, group, team, root]
        run, ask = is_served(
            [each.certificate for each in every], [each.revocation_list() for each in every])
        assert ask(other) and ask(member) != is_revoked
        assert any("CN=Desk" in line and "revoked" in line for line in run.lines) == is_revoked


HOURS = datetime.timedelta(hours=1)
# How the root certifies the key of a revoked CA once more, and whether that helps at first.
TWINS = {
    "until-soon": ({"end": HOURS}, True),
    "expired": ({"start": -DAYS, "end": -HOURS}, False),
    "not-yet-valid": ({"start": DAYS}, False),
    "no-ca": ({"extensions": CLIENT}, False),
    "no-ca-below": ({"extensions": "basicConstraints=critical,CA:TRUE,pathlen:0\n"}, False),
    "other-key": ({"key": None}, False),
    "by-its-own-child": ({}, False),
}


@pytest.mark.parametrize("kind", TWINS)
def test_only_a_sound_twin_of_the_revoked_ca_helps(is_served, root, team, clock, tmp_path, kind):
    group = Authority(tmp_path / "group", "Group", issuer=team)
    desk = Authority(tmp_path / "desk", "Desk", issuer=group)
    changes, helps = TWINS[kind]
    twin = (group if kind == "by-its-own-child" else root).issue(
        "Team", **{"extensions": AUTHORITY, "key": team.pair.key} | changes)
    member, other = (each.issue("member", extensions=CLIENT) for each in (desk, root))
    root.revoke(team.pair)
    every = [desk, group, team, root]
    _, ask = is_served(
        [each.certificate for each in (*every, twin)], [each.revocation_list() for each in every],
        environment=clock.environment)
    assert ask(other) and ask(member) == helps
    clock.move(2 * HOURS)
    assert ask(other) and not ask(member)


def test_nor_does_it_help_to_name_an_earlier_certificate_of_it(is_served, root, team, tmp_path):
    group = Authority(tmp_path / "group", "Group", issuer=team)
    naming = team.issue(
        "Group", extensions=f"{AUTHORITY}authorityKeyIdentifier=keyid:always,issuer:always\n",
        key=group.pair.key)
    renewed = root.issue("Team", extensions=AUTHORITY, key=team.pair.key)
    root.revoke(renewed)
    _, ask = is_served(
        [each.certificate for each in (naming, renewed, root)],
        [each.revocation_list() for each in (group, team, root)])
    assert ask(root.issue("member", extensions=CLIENT))
    assert not ask(group.issue("member", extensions=CLIENT))


def test_nor_a_new_key_that_looks_like_a_root(is_served, root, team, tmp_path):
    """It has the revoked CA's name, and does not say which key has signed it."""
    successor = Authority(tmp_path / "successor", "Team", issuer=team)
    unnamed = team.issue(
        "Team", extensions=f"{AUTHORITY}authorityKeyIdentifier=none\n", key=successor.pair.key)
    expired = root.issue("Team", extensions=AUTHORITY, key=team.pair.key, start=-DAYS, end=-HOURS)
    group = Authority(tmp_path / "group", "Group", issuer=successor)
    root.revoke(team.pair)
    _, ask = is_served(
        [each.certificate for each in (group, unnamed, team, expired, root)],
        [each.revocation_list(extensions=NAMED) for each in (group, root)])
    assert ask(root.issue("member", extensions=CLIENT))
    assert not ask(group.issue("member", extensions=CLIENT))


def test_a_revoked_cross_certificate_of_the_root_refuses_nobody(is_served, root, team, tmp_path):
    """Another one comes first in the file, whose issuer is not in it."""
    old, absent = (Authority(tmp_path / name, name) for name in ("Old", "Absent"))
    revoked, dead_end = (
        each.issue("Root", extensions=AUTHORITY, key=root.pair.key) for each in (old, absent))
    old.revoke(revoked)
    _, ask = is_served(
        [each.certificate for each in (team, dead_end, root, revoked, old)],
        [each.revocation_list() for each in (team, root, old)])
    assert ask(team.issue("member", extensions=CLIENT))


def test_a_ca_renewed_with_its_key(is_served, root, tmp_path):
    """Clients and lists name the certificate that issued them, not only its key."""
    named = "authorityKeyIdentifier=keyid:always,issuer:always\n"
    new = root.issue(
        "Root", extensions=f"{AUTHORITY}subjectKeyIdentifier=hash\n", key=root.pair.key)
    files, clients, lists = [], [], []
    for number, certificate in enumerate([root.certificate, new.certificate]):
        files.append(join(tmp_path / f"root-{number}.pem", certificate))
        root.certificate.write_bytes(files[-1].read_bytes())
        clients.append(root.issue("member", extensions=CLIENT + named))
        lists.append(root.revocation_list(start=(number - 2) * DAYS, extensions=named))
    _, ask = is_served(files, lists)
    assert all(map(ask, clients))


def test_lists_of_one_key_do_not_replace_those_of_another(is_served, root, tmp_path):
    """The CA has a new key under its old name. Clients of both keys are served."""
    new = Authority(tmp_path / "new")
    authorities = [root, new]
    run, ask = is_served(
        [one.certificate for one in authorities],
        [one.revocation_list(start=-days * DAYS, extensions=NAMED)
         for days, one in enumerate(authorities, 1)])
    extensions = f"{CLIENT}authorityKeyIdentifier=keyid:always\n"
    assert all(ask(one.issue("member", extensions=extensions)) for one in authorities)
    run.stop()
    assert not [line for line in run.lines if f"{tmp_path}" in line]


def flawed(root, team, flaw):
    """The certificate of `team` with a flaw, and its list."""
    again = {
        "CA not valid yet": {"start": DAYS, "end": 9 * DAYS},
        "no right to sign lists": {
            "extensions": "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign\n"},
        "no CA": {"extensions": "basicConstraints=CA:FALSE\n"},
    }.get(flaw)
    if flaw == "weak key":
        return root.issue("Team", kind=("rsa:1024",), extensions=AUTHORITY).certificate
    if flaw == "list of another key":
        return root.issue("Team", kind=RSA, extensions=AUTHORITY).certificate
    return root.issue("Team", key=team.pair.key, **{"extensions": AUTHORITY, **again}).certificate


FLAWS = {
    "CA not valid yet": "certificate is not yet valid",
    "no right to sign lists": "key usage does not include CRL signing",
    "no CA": "invalid CA certificate",
    "weak key": "CA certificate key too weak",
    "list of another key": "CRL signature failure",
}


def test_a_list_for_a_part_of_the_clients_is_no_warning(is_served, root, tmp_path):
    part = "fullname=URI:http://a/crl\n"
    point = f"crlDistributionPoints=point\n[point]\n{part}"
    run, ask = is_served(
        [root.certificate],
        [root.revocation_list(extensions=USERS.replace("onlyuser=TRUE\n", part))])
    assert ask(root.issue("member", extensions=CLIENT + point))
    run.stop()
    assert not [line for line in run.lines if f"{tmp_path}" in line]


@pytest.mark.parametrize("flaw", FLAWS)
def test_what_refuses_all_clients_of_a_ca_is_a_warning(is_served, root, team, tmp_path, flaw):
    run, ask = is_served([flawed(root, team, flaw)], [team.revocation_list()])
    assert not ask(team.issue("member", extensions=CLIENT))
    line = run.wait_for_line(event("tls_file_warning", "`CN=Team`"))
    assert FLAWS[flaw] in line and f"{tmp_path}/ca.pem: " in line and "level=warning" in line


def test_the_warning_names_the_certificate_whose_clients_are_refused(
    is_served, root, team, tmp_path
):
    """The file has an intermediate's old certificate; clients send its new one, and are served."""
    new = Authority(tmp_path / "new", "Team", issuer=root)
    run, ask = is_served([root.certificate, team.certificate], [new.revocation_list()])
    assert ask(new.issue("member", extensions=CLIENT), new.certificate)
    assert not ask(team.issue("member", extensions=CLIENT))
    line = run.wait_for_line(event("tls_file_warning", team.pair.serial))
    assert "`CN=Team`" in line and "are rejected" in line


def test_a_sound_ca_of_each_key_is_no_warning(is_served, root, tmp_path):
    kinds = [RSA, ("ed25519",), ("ec", "-pkeyopt", "ec_paramgen_curve:P-384")]
    authorities = [
        root.issue(f"CA {number}", kind=kind, extensions=AUTHORITY).certificate
        for number, kind in enumerate(kinds)]
    run, _ = is_served(authorities)
    run.stop()
    assert not [line for line in run.lines if f"{tmp_path}" in line]


@pytest.mark.parametrize("prefixed", ["ca", "crl"])
def test_a_block_with_text_before_it(
    redirector, certificates, root, team, tmp_path, prefixed
):
    """OpenSSL would leave it out, and with it what the list revokes."""
    files = {"ca": [root.certificate, team.certificate],
             "crl": [team.revocation_list(), root.revocation_list()]}
    for name, parts in files.items():
        first, second = (part.read_text() for part in parts)
        if name == prefixed:
            second = f"{name}: {second}"
        (tmp_path / name).write_text(first + second)
    run = redirector(
        "--vault-addr", "https://127.0.0.1:1", "-c", certificates.chain, "-k", certificates.key,
        "--client-ca", tmp_path / "ca", "--client-crl", tmp_path / "crl", listeners=0)
    assert run.process.wait(60) == 78
    assert f"{tmp_path / prefixed}: is damaged: line " in run.log.read_text()
