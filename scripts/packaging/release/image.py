"""Writes an OCI image layout with the program of a Debian package, and what it needs to run.

    image.py PACKAGE DIRECTORY
"""

import collections
import hashlib
import json
import os
import pathlib
import re
import sys
import tempfile

from inputs import COMMIT, DATE, EPOCH, NAME, File, Package
from inputs import download, in_usr, inspect, owners, run

PROGRAM = f"/usr/bin/{NAME}"
BUNDLE = "/etc/ssl/certs/ca-certificates.crt"
USER = 65532
SETTINGS = {
    "/etc/passwd": f"root:x:0:0::/:/nonexistent\nnonroot:x:{USER}:{USER}::/:/nonexistent\n",
    "/etc/group": f"root:x:0:\nnonroot:x:{USER}:\n",
    "/etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
    # Otherwise a name has only the first of its addresses in /etc/hosts.
    "/etc/host.conf": "multi on\n",
    # The container's runtime mounts its own files over these.
    "/etc/hosts": "127.0.0.1 localhost\n::1 localhost\n",
    "/etc/resolv.conf": "",
}
MOUNT_POINTS = ("/dev", "/proc", "/run", "/sys", f"/etc/{NAME}")


class Image:
    """`taken` has the paths that each package gives; `needs`, the packages that it loads."""

    def __init__(self, program: Package):
        self.program = program
        self.tag = program.version.rpartition("-")[0]
        self.files = {path: File(text.encode()) for path, text in SETTINGS.items()}
        self.taken: dict[Package, set[str]] = collections.defaultdict(set)
        self.needs: dict[Package, set[Package]] = collections.defaultdict(set)
        self._add_program()
        self._add_system()
        self.packages = sorted(self.taken, key=lambda package: package.name)
        self._add_dpkg_status()

    def _take(self, package: Package, path: str) -> File:
        """Adds a file. If it is a link, also adds what that leads to, and returns the latter."""
        file = self.files[path] = package.files[path]
        self.taken[package].add(path)
        if not file.link:
            return file
        return self._take(package, in_usr(os.path.join(os.path.dirname(path), file.link)))

    def _add_program(self):
        # This machine only tells in which packages to look. Their own files say what is needed.
        installed = re.findall(r"=> (/\S+)", inspect(self.program.files[PROGRAM], "ldd"))
        places = {
            name: (package, path) for package in download(*owners(*installed))
            for path in package.files for name in (path, os.path.basename(path))}
        wanted = [(self.program, PROGRAM)]
        for package, path in wanted:
            headers = inspect(self._take(package, path), "readelf", "--dynamic", "--segments")
            loaders = map(in_usr, re.findall(r"program interpreter: (.*)\]", headers))
            for name in [*loaders, *re.findall(r"Shared library: \[(.*)\]", headers)]:
                if name not in places:
                    sys.exit(f"{path} needs {name}, which is in no package: upgrade this machine")
                self.needs[package] |= {places[name][0]} - {package}
                if places[name] not in wanted:
                    wanted.append(places[name])
        for name in ("lib", "lib64"):
            if any(path.startswith(f"/usr/{name}/") for path in self.files):
                self.files[f"/{name}"] = File(link=f"usr/{name}")

    def _add_system(self):
        base, authorities = download("base-files", "ca-certificates")
        for path in base.files:
            if path.startswith(("/etc/os-release", "/etc/debian_version", "/usr/share/common-lic")):
                self._take(base, path)
        self.files[BUNDLE] = File(b"".join(
            file.data.rstrip() + b"\n" for path, file in sorted(authorities.files.items())
            if path.startswith("/usr/share/ca-certificates/")))
        self.taken[authorities].add(BUNDLE)
        self.files["/usr/lib/ssl/cert.pem"] = File(link=BUNDLE)
        for package, paths in self.taken.items():
            path = f"/usr/share/doc/{package.name}/copyright"
            self.files[path] = package.copyright
            paths.add(path)

    def _add_dpkg_status(self):
        """Scanners look here for the packages, their versions and their files."""
        database = {"status": "", "info/format": "1\n"}
        for package in self.packages:
            first, rest = package.control.split("\n", 1)
            database["status"] += f"{first}\nStatus: install ok installed\n{rest}\n\n"
            suffix = f":{package.architecture}" if package.fields["Multi-Arch"] == "same" else ""
            paths = sorted(self.taken[package])
            database[f"info/{package.name}{suffix}.list"] = "".join(f"{path}\n" for path in paths)
            database[f"info/{package.name}{suffix}.md5sums"] = "".join(
                f"{hashlib.md5(self.files[path].data).hexdigest()}  {path[1:]}\n"
                for path in paths if not self.files[path].link)
        for name, text in database.items():
            self.files[f"/var/lib/dpkg/{name}"] = File(text.encode())

    def write(self, layout: pathlib.Path) -> str:
        """Makes the OCI image layout, and returns the SHA-256 of its manifest."""
        facts = {
            "title": NAME, "version": self.tag, "revision": COMMIT, "created": DATE,
            "description": self.program.fields["Description"].splitlines()[0],
            "source": self.program.fields["Homepage"], "licenses": "MIT"}
        image = f"--image={layout}:{self.tag}"
        run("umoci", "init", "--layout", layout)
        run("umoci", "new", image)
        with tempfile.TemporaryDirectory() as scratch:
            root, layer = pathlib.Path(scratch, "root"), pathlib.Path(scratch, "layer.tar")
            for name in MOUNT_POINTS:
                (root / name[1:]).mkdir(parents=True)
            for name, file in self.files.items():
                file.write(root / name[1:])
            archive(root, layer)
            run("umoci", "raw", "add-layer", image, f"--history.created={DATE}", layer)
        # Debian and OCI have the same names for amd64 and arm64.
        run("umoci", "config", image, "--no-history", f"--created={DATE}", "--os=linux",
            f"--architecture={self.program.architecture}", f"--config.user={USER}:{USER}",
            f"--config.entrypoint={PROGRAM}", "--config.env=PATH=/usr/bin",
            "--config.workingdir=/", "--config.exposedports=8080/tcp",
            *(f"--{kind}=org.opencontainers.image.{name}={value}"
              for kind in ("config.label", "manifest.annotation") for name, value in facts.items()))
        run("umoci", "gc", "--layout", layout)
        (manifest,) = json.loads((layout / "index.json").read_text())["manifests"]
        return manifest["digest"].removeprefix("sha256:")


def archive(directory: pathlib.Path, output: pathlib.Path):
    """A tar file that depends on neither the user, the umask nor the time."""
    run("tar", "--create", "--format=ustar", "--sort=name", f"--mtime=@{EPOCH}", "--owner=root:0",
        "--group=root:0", "--mode=a+rX,go-w,a-s", "--file", output, "-C", directory, ".")


if __name__ == "__main__":
    Image(Package(pathlib.Path(sys.argv[1]))).write(pathlib.Path(sys.argv[2]))
