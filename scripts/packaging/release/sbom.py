"""The same parts as SPDX 2.3 and as CycloneDX 1.6. The first part contains all others."""

import re

from inputs import DATE, NAME, sha256
from parts import Part


def reference(name: str, kind: str = "SPDXRef") -> str:
    return f"{kind}-{re.sub(r'[^A-Za-z0-9.]', '-', name)}"


def spdx_package(part: Part) -> dict:
    package = {
        "SPDXID": reference(part.name), "name": part.name, "versionInfo": part.version,
        "supplier": f"Organization: {part.supplier}", "comment": part.note,
        "primaryPackagePurpose": part.kind.upper(), "downloadLocation": "NOASSERTION",
        "filesAnalyzed": False, "licenseDeclared": part.licence or "NOASSERTION",
        "externalRefs": [{
            "referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl",
            "referenceLocator": part.purl}]}
    if part.licence_text:
        package["licenseDeclared"] = reference(part.name, "LicenseRef")
    if part.sha256:
        package["checksums"] = [{"algorithm": "SHA256", "checksumValue": part.sha256}]
    return package


def spdx(parts: list[Part], homepage: str) -> dict:
    relations = [("DOCUMENT", "DESCRIBES", parts[0].name)]
    relations += [(part.name, how, other) for part in parts for other, how in part.uses.items()]
    return {
        "spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": reference("DOCUMENT"),
        "name": f"{NAME}-{parts[0].version}",
        # Differs between releases, and not between two builds of one.
        "documentNamespace": f"{homepage}/spdx/{sha256(repr(parts).encode())}",
        "creationInfo": {"created": DATE, "creators": [f"Organization: {parts[0].supplier}"]},
        "packages": [spdx_package(part) for part in parts],
        "relationships": [
            {"spdxElementId": reference(one), "relationshipType": how,
             "relatedSpdxElement": reference(other)} for one, how, other in relations],
        "hasExtractedLicensingInfos": [
            {"licenseId": reference(part.name, "LicenseRef"), "name": f"Licences of {part.name}",
             "extractedText": part.licence_text} for part in parts if part.licence_text]}


def cyclonedx(parts: list[Part]) -> dict:
    """What scanners need. Notes, checksums and licence texts are only in the SPDX file."""
    whole, *components = (
        {"bom-ref": part.name, "type": part.kind, "name": part.name, "version": part.version,
         "supplier": {"name": part.supplier}, "purl": part.purl,
         "licenses": [{"expression": part.licence}] if part.licence else []} for part in parts)
    return {
        "bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1,
        "metadata": {"timestamp": DATE, "component": whole}, "components": components,
        "dependencies": [{"ref": part.name, "dependsOn": list(part.uses)} for part in parts]}
