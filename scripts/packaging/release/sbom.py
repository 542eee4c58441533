"""The same parts as SPDX 2.3 and as CycloneDX 1.6. The first part contains all others."""

import re
import uuid

from inputs import DATE, NAME
from parts import Part


def serial(parts: list[Part]) -> uuid.UUID:
    """Differs between releases, and not between two builds of one."""
    return uuid.uuid5(uuid.NAMESPACE_URL, repr(parts))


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
        "documentNamespace": f"{homepage}/spdx/{serial(parts)}",
        "creationInfo": {"created": DATE, "creators": [f"Organization: {parts[0].supplier}"]},
        "packages": [spdx_package(part) for part in parts],
        "relationships": [
            {"spdxElementId": reference(one), "relationshipType": how,
             "relatedSpdxElement": reference(other)} for one, how, other in relations],
        "hasExtractedLicensingInfos": [
            {"licenseId": reference(part.name, "LicenseRef"), "name": f"Licences of {part.name}",
             "extractedText": part.licence_text} for part in parts if part.licence_text]}


def cyclonedx_component(part: Part) -> dict:
    component = {
        "bom-ref": part.name, "type": part.kind, "name": part.name, "version": part.version,
        "supplier": {"name": part.supplier}, "description": part.note, "purl": part.purl}
    if part.licence:
        component["licenses"] = [{"expression": part.licence}]
    if part.licence_text:
        licence = {"name": f"Licences of {part.name}", "text": {"content": part.licence_text}}
        component["licenses"] = [{"license": licence}]
    if part.sha256:
        component["hashes"] = [{"alg": "SHA-256", "content": part.sha256}]
    return component


def cyclonedx(parts: list[Part]) -> dict:
    whole, *components = map(cyclonedx_component, parts)
    return {
        "bomFormat": "CycloneDX", "specVersion": "1.6", "serialNumber": serial(parts).urn,
        "version": 1, "metadata": {"timestamp": DATE, "component": whole}, "components": components,
        "dependencies": [{"ref": part.name, "dependsOn": list(part.uses)} for part in parts]}
