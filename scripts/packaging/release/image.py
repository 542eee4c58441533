"""Writes an OCI image layout with the program of a Debian package, and what it needs to run.

    image.py PACKAGE DIRECTORY
"""

import collections
import gzip
import hashlib
import io
import json
import os
import pathlib
import re
import sys
import tarfile

from inputs import COMMIT, DATE, EPOCH, NAME, File, Package
from inputs import download, in_usr, inspect, owners, sha256

PROGRAM = f"/usr/bin/{NAME}"
BUNDLE = "/etc/ssl/certs/ca-certificates.crt"
USER = 65532
MEDIA = "application/vnd.oci.image."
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

    def layout(self) -> dict[str, File]:
        """The files of the OCI image layout."""
        files = {"/oci-layout": File(as_json({"imageLayoutVersion": "1.0.0"}))}

        def blob(kind: str, data: bytes) -> dict:
            digest = sha256(data)
            files[f"/blobs/sha256/{digest}"] = File(data)
            return {"mediaType": MEDIA + kind, "digest": f"sha256:{digest}", "size": len(data)}

        facts = {
            "title": NAME, "version": self.tag, "revision": COMMIT, "created": DATE,
            "description": self.program.fields["Description"].splitlines()[0],
            "source": self.program.fields["Homepage"], "licenses": "MIT"}
        labels = {f"org.opencontainers.image.{name}": value for name, value in facts.items()}
        # Debian and OCI have the same names for amd64 and arm64.
        platform = {"os": "linux", "architecture": self.program.architecture}
        layer = as_tar(self.files, MOUNT_POINTS)
        config = blob("config.v1+json", as_json({
            **platform, "created": DATE,
            "config": {
                "User": f"{USER}:{USER}", "Entrypoint": [PROGRAM], "Env": ["PATH=/usr/bin"],
                "WorkingDir": "/", "ExposedPorts": {"8080/tcp": {}}, "Labels": labels},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha256(layer)}"]},
            "history": [{"created": DATE, "created_by": "scripts/image"}]}))
        manifest = blob("manifest.v1+json", as_json({
            "schemaVersion": 2, "mediaType": MEDIA + "manifest.v1+json", "config": config,
            "layers": [blob("layer.v1.tar+gzip", gzip.compress(layer, 6, mtime=EPOCH))],
            "annotations": labels}))
        tag = {"org.opencontainers.image.ref.name": self.tag}
        files["/index.json"] = File(as_json({
            "schemaVersion": 2, "mediaType": MEDIA + "index.v1+json",
            "manifests": [{**manifest, "platform": platform, "annotations": tag}]}))
        return files


def as_json(value: dict) -> bytes:
    return json.dumps(value, indent=2).encode() + b"\n"


def as_tar(files: dict[str, File], empty_directories: tuple[str, ...] = ()) -> bytes:
    """An archive in the order of the names, in which everything is root's and has one date."""
    parents = {str(parent) for path in files for parent in pathlib.PurePath(path).parents}
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", format=tarfile.USTAR_FORMAT) as tar:
        for path in sorted({*files, *parents, *empty_directories}):
            file = files.get(path, File(mode=0o755))
            entry = tarfile.TarInfo(path[1:] or ".")
            entry.mtime, entry.mode, entry.size = EPOCH, file.mode, len(file.data)
            if path not in files:
                entry.type = tarfile.DIRTYPE
            elif file.link:
                entry.type, entry.linkname, entry.mode = tarfile.SYMTYPE, file.link, 0o777
            tar.addfile(entry, io.BytesIO(file.data))
    return output.getvalue()


def main():
    package, directory = map(pathlib.Path, sys.argv[1:])
    for name, file in Image(Package(package)).layout().items():
        path = directory / name[1:]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(file.data)


if __name__ == "__main__":
    main()
