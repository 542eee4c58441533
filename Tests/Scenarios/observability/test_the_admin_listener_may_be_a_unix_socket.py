"""`--admin unix:PATH` serves metrics and health over a Unix socket, and `POST /drain`."""

import json
import pathlib
import socket
import subprocess

import pytest

from harness.handing import Handed, listening_at

CONSUL = "127.0.0.1:1"


def curl(place: str, path: str, *words: str) -> tuple[int, str]:
    """The status and the body that curl gets over the Unix socket."""
    kind = "--abstract-unix-socket" if place.startswith("@") else "--unix-socket"
    done = subprocess.run(
        ["curl", "--silent", "--show-error", "--max-time", "60", "--write-out", "\n%{http_code}",
         kind, place.removeprefix("@"), *words, f"http://localhost{path}"],
        capture_output=True, text=True, timeout=90)
    assert done.returncode == 0, done.stderr
    body, _, status = done.stdout.rpartition("\n")
    return int(status), body


@pytest.fixture(params=["path", "abstract", "handed over"])
def served(request, redirector, tmp_path):
    """A run, and the place of its Unix socket."""
    place = str(tmp_path / "admin")
    if request.param == "handed over":
        with Handed(("admin", listening_at(tmp_path / "admin"))) as handed:
            yield redirector(CONSUL, "-P", "0", **handed.options), place
    else:
        place = "@" + place if request.param == "abstract" else place
        yield redirector("--admin", f"unix:{place}", CONSUL), place


def test_everything_works(served):
    run, place = served
    status, text = curl(place, "/metrics")
    assert status == 200 and (
        'vault_redirector_connections_accepted_total{listener="admin"} 1' in text)
    status, text = curl(place, "/vault-redirector-health")
    assert status == 503 and json.loads(text)["healthy"] is False
    # A body is read to its end.
    assert curl(place, "/nothing", "--data", 100_000 * "x")[0] == 404
    assert curl(place, "/drain", "--request", "POST") == (200, "{}\n")
    run.wait_for_event("drain_started")
    assert curl(place, "/undrain", "--request", "POST")[0] == 200
    run.wait_for_event("drain_ended")
    assert run.stop() == 0


def test_the_file_is_for_its_group_and_goes_with_the_process(redirector, tmp_path):
    path = tmp_path / "admin"
    run = redirector("--admin", f"unix:{path}", CONSUL)
    assert path.stat().st_mode & 0o7777 == 0o660
    assert run.stop() == 0
    assert not path.exists()


def test_what_a_dead_process_has_left_is_replaced(redirector, tmp_path):
    path = tmp_path / "admin"
    redirector("--admin", f"unix:{path}", CONSUL).kill()
    assert path.exists()
    redirector("--admin", f"unix:{path}", CONSUL)
    assert curl(str(path), "/metrics")[0] == 200


def refusal(binary, place: str) -> tuple[int, str]:
    done = subprocess.run(
        [binary, "-P", "0", "--admin", place, CONSUL], stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=60)
    [line] = done.stderr.splitlines()
    return done.returncode, line


def test_one_that_is_served_is_an_error(binary, tmp_path):
    path = tmp_path / "admin"
    with listening_at(path) as other:
        code, line = refusal(binary, f"unix:{path}")
        assert code == 71
        assert f"--admin: cannot listen on {path}: bind: Address already in use" in line
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(path))
            other.accept()[0].close()


def test_another_file_is_an_error(binary, tmp_path):
    path = pathlib.Path(tmp_path / "admin")
    path.write_text("precious")
    assert refusal(binary, f"unix:{path}")[0] == 71
    assert path.read_text() == "precious"


@pytest.mark.parametrize("place", ["", "admin", "@", 107 * "/x", "@" + 107 * "x"])
def test_what_is_no_place_is_wrong_use(binary, place):
    code, line = refusal(binary, f"unix:{place}")
    assert code == 64 and "--admin: " in line
