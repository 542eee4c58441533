"""Finds the parts of a release: what is linked into the program, and what its image has."""

import dataclasses
import json
import platform
import re
import urllib.parse

from image import Image
from inputs import NAME, ROOT, Package, owners, said

SWIFT_LICENCE = "Apache-2.0 WITH Swift-exception"
GCC_LICENCE = "GPL-3.0-or-later WITH GCC-exception-3.1"
# What scripts/packaging/debian/copyright says, in the words of SPDX. A test compares this with the symbols.
OF_THE_TOOLCHAIN = {
    "swift": f"{SWIFT_LICENCE} AND Apache-2.0 WITH LLVM-exception AND Unicode-3.0",
    "swift-corelibs-libdispatch": SWIFT_LICENCE,
    "swift-experimental-string-processing": SWIFT_LICENCE,
    "swift-foundation": f"{SWIFT_LICENCE} AND BSD-3-Clause",
}
OF_DEPENDENCIES = {"swift-argument-parser": SWIFT_LICENCE, "swift-log": "Apache-2.0"}
# The libraries that the program calls itself, by their source packages. For all others the SBOMs
# have Debian's copyright file, which no program can turn into an expression without guessing.
OF_LIBRARIES = {
    "openssl": "Apache-2.0", "curl": "curl", "glibc": "LGPL-2.1-or-later", "gcc": GCC_LICENCE}


@dataclasses.dataclass
class Part:
    """`uses` has the names of other parts, each with the relationship as SPDX calls it."""

    name: str
    version: str
    purl: str
    supplier: str
    note: str
    licence: str = ""
    licence_text: str = ""
    kind: str = "library"
    sha256: str = ""
    uses: dict[str, str] = dataclasses.field(default_factory=dict)


def swift_tag() -> str:
    return json.loads(said("swift", "-print-target-info", cwd=ROOT))["swiftCompilerTag"]


def installed_version(package: str) -> str:
    return said("dpkg-query", "--show", "--showformat=${Version}\n", package).split()[0]


def debian_purl(name: str, version: str, architecture: str, source: str) -> str:
    system = platform.freedesktop_os_release()
    package = urllib.parse.quote(f"{name}@{version}", safe=":@")
    return (
        f"pkg:deb/{system['ID']}/{package}?arch={architecture}"
        f"&distro={system['ID']}-{system['VERSION_ID']}&upstream={source}")


def linked_in():
    tag, project, note = swift_tag(), "The Swift project", "Linked into the program."
    for name, licence in OF_THE_TOOLCHAIN.items():
        yield Part(name, tag, f"pkg:github/swiftlang/{name}@{tag}", project, note, licence)
    yield Part(
        "swift-collections", tag, "pkg:swift/github.com/apple/swift-collections", project,
        f"{note} The version is that of the toolchain, which has a copy.", SWIFT_LICENCE)
    manifest = (ROOT / "Package.swift").read_text()
    for place, version in re.findall(r'url: "https://(.*?)",\s+exact: "(.*?)"', manifest):
        name = place.rpartition("/")[2]
        purl = f"pkg:swift/{place}@{version}"
        yield Part(name, version, purl, project, note, OF_DEPENDENCIES[name])
    # The C++ library, and the code that starts every program.
    for file in ("libstdc++.a", "crtbeginS.o", "Scrt1.o"):
        (name,) = owners(said("gcc", f"-print-file-name={file}"))
        fields = "--showformat=${Version} ${Architecture} ${source:Package}\n"
        version, architecture, source = said("dpkg-query", "--show", fields, name).split()[:3]
        purl = debian_purl(name, version, architecture, source)
        yield Part(name, version, purl, "Debian", note, licence_of(source))


def licence_of(source: str) -> str:
    return OF_LIBRARIES.get(re.sub(r"-\d+$", "", source), "")


def of_package(package: Package, image: Image) -> Part:
    licence = licence_of(package.source)
    needs = sorted(other.name for other in image.needs[package])
    return Part(
        package.name, package.version,
        debian_purl(package.name, package.version, package.architecture, package.source), "Debian",
        "The version in the image. With the Debian package, that of the host is used.",
        licence, "" if licence else package.copyright.data.decode(errors="replace"),
        sha256=package.sha256, uses=dict.fromkeys(needs, "DYNAMIC_LINK"))


def find(image: Image, digest: str) -> list[Part]:
    """The image, which has this digest, then the program, then everything else."""
    authors, inside = f"The {NAME} authors", list(linked_in())
    whole = Part(
        f"{NAME}-image", image.tag, f"pkg:oci/{NAME}@sha256:{digest}", authors, "The OCI image.",
        kind="container", sha256=digest,
        uses={package.name: "CONTAINS" for package in image.packages})
    program = dataclasses.replace(
        of_package(image.program, image), purl=f"pkg:generic/{NAME}@{image.program.version}",
        supplier=authors, note="The Debian package. The image has the same program.",
        licence="MIT", licence_text="", kind="application")
    program.uses |= {part.name: "STATIC_LINK" for part in inside}
    others = [of_package(package, image) for package in image.packages if package.name != NAME]
    return [whole, program, *inside, *others]
