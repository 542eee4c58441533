"""Adds the image, the SBOMs, the provenance and the checksums to the packages in a directory.

    release.py DIRECTORY
"""

import json
import os
import pathlib
import platform
import sys
import tempfile

import parts
import sbom
from image import Image, archive
from inputs import COMMIT, NAME, ROOT, Package, said, sha256

# Another version of one of these may give other bytes.
BUILD_PACKAGES = (
    "binutils", "debhelper", "dpkg", "gzip", "libc6-dev", "rpm", "tar", "umoci", "zlib1g")


def as_json(value: dict) -> bytes:
    return json.dumps(value, indent=2).encode() + b"\n"


def checksums(directory: pathlib.Path) -> dict[str, str]:
    return {path.name: sha256(path.read_bytes()) for path in sorted(directory.iterdir())}


def toolchain() -> dict[str, str]:
    return {
        "swift": parts.swift_tag(), "gcc": said("gcc", "--version").splitlines()[0],
        "system": platform.freedesktop_os_release()["PRETTY_NAME"], "machine": platform.machine(),
        "python": platform.python_version(),
        **{name: said("pkg-config", "--modversion", name) for name in ("openssl", "libcurl")},
        **{name: parts.installed_version(name) for name in BUILD_PACKAGES}}


def provenance(subjects: dict[str, str], found: list[parts.Part], package: Package) -> dict:
    """An in-toto statement of SLSA provenance. It has no times, so that it is reproducible, too."""
    homepage, maintainer = package.fields["Homepage"], package.fields["Maintainer"]
    parameters = {"repository": homepage, "commit": COMMIT, "maintainer": maintainer}
    commits = {homepage: COMMIT}
    if binary := os.environ.get("REDIRECTOR_BINARY"):
        # Nobody knows from which source, and with which toolchain, this one was built.
        parameters["prebuiltBinary"] = {"sha256": sha256((ROOT / binary).read_bytes())}
    else:
        pins = json.loads((ROOT / "Package.resolved").read_text())["pins"]
        commits |= {pin["location"]: pin["state"]["revision"] for pin in pins}
    inputs = [{"uri": f"git+{url}", "digest": {"gitCommit": at}} for url, at in commits.items()]
    inputs += [
        {"uri": part.purl, "digest": {"sha256": part.sha256}}
        for part in found if part.kind == "library" and part.sha256]
    script = f"{homepage}/blob/{COMMIT}/scripts/release"
    return {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [
            {"name": name, "digest": {"sha256": digest}} for name, digest in subjects.items()],
        "predicateType": "https://slsa.dev/provenance/v1",
        "predicate": {
            "buildDefinition": {
                "buildType": script, "externalParameters": parameters,
                "internalParameters": {"toolchain": toolchain()}, "resolvedDependencies": inputs},
            "runDetails": {"builder": {"id": script}}}}


def main():
    directory = pathlib.Path(sys.argv[1])
    # GitHub would make this change to a release's assets, after their names are in the checksums.
    for path in sorted(directory.glob("*~*")):
        path.rename(path.with_name(path.name.replace("~", ".")))
    (package,) = directory.glob(f"{NAME}_*.deb")
    image = Image(Package(package))
    with tempfile.TemporaryDirectory() as scratch:
        layout = pathlib.Path(scratch, "layout")
        digest = image.write(layout)
        archive(layout, package.with_suffix(".oci.tar"))
    found, homepage = parts.find(image, digest), image.program.fields["Homepage"]
    package.with_suffix(".spdx.json").write_bytes(as_json(sbom.spdx(found, homepage)))
    package.with_suffix(".cdx.json").write_bytes(as_json(sbom.cyclonedx(found)))
    subjects = {**checksums(directory), f"{NAME}:{image.tag}": digest}
    statement = provenance(subjects, found, image.program)
    package.with_suffix(".intoto.json").write_bytes(as_json(statement))
    lines = [f"{digest}  {name}\n" for name, digest in checksums(directory).items()]
    (directory / "SHA256SUMS").write_text("".join(lines))


if __name__ == "__main__":
    main()
