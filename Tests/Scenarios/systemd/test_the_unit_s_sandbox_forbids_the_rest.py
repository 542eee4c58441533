"""The tests' sandbox forbids what each directive of the unit forbids, and forgets none."""

import pathlib
import subprocess

import pytest

from harness.sandbox import UNIT, UNIT_FILE, Sandbox, Unit, obstacle

pytestmark = pytest.mark.systemd

PROGRAM = "/usr/local/bin/vault-redirector"

needs_sandbox = pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))

PROBE = r"""#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/personality.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#define TRY(directive, call) \
  (errno = 0, printf("%s %s\n", directive, (call) != -1 ? "0" : strerrorname_np(errno)))

int main(void) {
  struct timespec time = {0, 0};
  struct sched_param first = {1};
  char name[] = "x";
  void *page = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  TRY("RestrictAddressFamilies", socket(AF_PACKET, SOCK_DGRAM, 0));
  TRY("RestrictNamespaces", unshare(CLONE_NEWUSER));
  TRY("RestrictRealtime", sched_setscheduler(0, SCHED_FIFO, &first));
  TRY("RestrictSUIDSGID", mkdir("/tmp/x", 04755));
  TRY("LockPersonality", personality(ADDR_NO_RANDOMIZE));
  TRY("MemoryDenyWriteExecute", mprotect(page, 4096, PROT_READ | PROT_EXEC));
  TRY("ProtectClock", clock_settime(CLOCK_REALTIME, &time));
  TRY("sethostname", sethostname(name, 1));
  TRY("ProtectKernelLogs", syscall(SYS_syslog, 3, 0, 0));
  TRY("ProtectKernelModules", syscall(SYS_delete_module, name, 0));
  TRY("SystemCallFilter", ptrace(PTRACE_TRACEME, 0, 0, 0));
  TRY("ProtectSystem", open("/usr/x", O_WRONLY | O_CREAT, 0600));
  TRY("ProtectControlGroups", open("/sys/fs/cgroup/x", O_WRONLY | O_CREAT, 0600));
  TRY("ProtectKernelTunables", open("/proc/sys/kernel/hostname", O_WRONLY | O_TRUNC));
  TRY("sysctl", open("/proc/sys/kernel/hostname", O_RDONLY));
  TRY("ProtectProc", open("/proc/1/status", O_RDONLY));
  TRY("PrivateDevices", open("/dev/mem", O_RDONLY));
  TRY("PrivateTmp", access("/tmp/seen-from-outside", F_OK));
  TRY("nothing", socket(AF_NETLINK, SOCK_RAW, 0));
  TRY("nothing", open("/tmp/x", O_WRONLY | O_CREAT, 0666));
  return 0;
}
"""
FORBIDDEN = {
    "RestrictAddressFamilies": "EAFNOSUPPORT", "RestrictNamespaces": "EPERM",
    "RestrictRealtime": "EPERM",
    "RestrictSUIDSGID": "EPERM", "LockPersonality": "EPERM", "MemoryDenyWriteExecute": "EPERM",
    "ProtectClock": "EPERM", "sethostname": "EPERM", "ProtectKernelLogs": "EPERM",
    "ProtectKernelModules": "EPERM", "SystemCallFilter": "EPERM", "ProtectSystem": "EROFS",
    "ProtectControlGroups": "EROFS", "ProtectKernelTunables": "EROFS", "sysctl": "0",
    "ProtectProc": "ENOENT", "PrivateDevices": "ENOENT", "PrivateTmp": "ENOENT", "nothing": "0"}


@needs_sandbox
def test_the_sandbox_holds(binary, certificates, tmp_path):
    """A program tries what each directive forbids, and proves that the sandbox forbids it."""
    (tmp_path / "probe.c").write_text(PROBE)
    subprocess.run(["gcc", "-o", tmp_path / "probe", tmp_path / "probe.c"], check=True)
    marker = pathlib.Path("/tmp/seen-from-outside")
    marker.touch()
    try:
        sandbox = Sandbox(Unit(UNIT), tmp_path / "sandbox", binary, certificates.directory)
        done = subprocess.run(
            [*sandbox.prefix(str(tmp_path / "probe")), "probe"], capture_output=True, text=True)
    finally:
        marker.unlink()
    found = dict(line.split() for line in done.stdout.splitlines())
    assert found == FORBIDDEN, done.stderr


@pytest.mark.parametrize("line", [
    "ProtectEverything=yes", "PrivateTmp=no", "PrivateTmp=yes\nPrivateTmp=yes",
    "ProtectSystem=full", "CapabilityBoundingSet=CAP_NET_BIND_SERVICE", "no words"])
def test_what_it_cannot_make_is_an_error(line):
    name = line.partition("=")[0]
    kept = [each for each in UNIT.splitlines() if not each.startswith(name + "=")]
    at = kept.index("[Service]") + 1
    with pytest.raises(AssertionError, match=name):
        Unit("\n".join([*kept[:at], line, *kept[at:]]))


@pytest.fixture
def installed(binary, tmp_path) -> pathlib.Path:
    """All units in one directory, as in /etc/systemd/system, with the program where it is."""
    for path in UNIT_FILE.parent.iterdir():
        (tmp_path / path.name).write_text(path.read_text().replace(PROGRAM, binary))
    return tmp_path


def add_drop_in(installed: pathlib.Path, name: str):
    folder = installed / f"{UNIT_FILE.name}.d"
    folder.mkdir()
    (installed / name).rename(folder / name)


def judge(*words: str, folder: pathlib.Path) -> subprocess.CompletedProcess:
    return subprocess.run(
        ["systemd-analyze", "--no-pager", *words], capture_output=True, text=True, cwd=folder)


@needs_sandbox
@pytest.mark.parametrize(
    ("drop_in", "exposure"), [(None, 1.1), ("socket.conf", 1.0), ("low-port.conf", 1.4)])
def test_systemd_s_own_judgement(installed, drop_in, exposure):
    """systemd-analyze takes ten times the exposure as its threshold."""
    if drop_in:
        add_drop_in(installed, drop_in)
    threshold = f"--threshold={10 * exposure:.0f}"
    done = judge("security", "--offline=true", threshold, f"./{UNIT_FILE.name}", folder=installed)
    assert done.returncode == 0, done.stdout + done.stderr


@needs_sandbox
def test_the_tick_s_exposure_is_below_5(installed):
    unit = "./vault-redirector-follow.service"
    done = judge("security", "--offline=true", "--threshold=49", unit, folder=installed)
    assert done.returncode == 0, done.stdout + done.stderr


@needs_sandbox
def test_systemd_understands_every_line(installed):
    add_drop_in(installed, "socket.conf")
    suffixes = (".service", ".socket", ".timer")
    units = [f"./{path.name}" for path in installed.iterdir() if path.suffix in suffixes]
    assert len(units) == 7
    done = judge("verify", *units, folder=installed)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
