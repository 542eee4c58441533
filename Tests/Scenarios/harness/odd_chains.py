"""Chains with unusual traits, of which Go accepts some. No trait says which: the clients decide."""

import functools

from . import der
from .der import PRINTABLE, TRUE, UTF8, extension, integer, name, oid, sequence, value

COMMON_NAME, UNIT, POLICY = "2.5.4.3", "2.5.4.11", "1.3.6.1.4.1.32473.2"
EMAIL, DNS, URI, ADDRESS = 0x81, 0x82, 0x86, 0x87
DIRECTORY = value(0xA4, name((UNIT, value(UTF8, b"Elsewhere"))))
UPN = value(0xA0, oid("1.3.6.1.4.1.311.20.2.3"), value(0xA0, value(UTF8, b"a@example.com")))
PLACES = ("leaf", "ca", "root", "spare")
AUTHORITIES = PLACES[1:]
KEYS = {
    **{curve: ("EC", f"ec_paramgen_curve:{curve}")
       for curve in ("P-224", "P-256", "P-521", "brainpoolP256r1", "secp256k1")},
    "explicit curve": ("EC", "ec_paramgen_curve:P-256", "ec_param_enc:explicit"),
    **{algorithm: (algorithm,) for algorithm in ("RSA", "RSA-PSS", "ED25519", "ED448")},
    "RSA, exponent 3": ("RSA", "rsa_keygen_pubexp:3"),
    "RSA, exponent of 33 bits": ("RSA", f"rsa_keygen_pubexp:{2**32 + 1}"),
    "RSA, exponent of 65 bits": ("RSA", f"rsa_keygen_pubexp:{2**64 + 1}"),
    # Five primes are quick to find.
    "RSA 8200": ("RSA", "rsa_keygen_bits:8200", "rsa_keygen_primes:5"),
}


@functools.cache
def key(directory, kind, place):
    """Only the usual kind has a key for each place."""
    if kind != "P-256" and place:
        return key(directory, kind, "")
    return der.Key.generate(directory / f"{kind} {place}.key", *KEYS[kind])


class Chain:
    """A leaf for localhost below a CA and a root, and a spare CA. Traits change them."""

    def __init__(self, directory):
        self.directory = directory
        self.root = self._certificate("root", None)
        self.ca = self._certificate("ca", self.root)
        self.spare = self._certificate("spare", self.root)
        self.leaf = self._certificate("leaf", self.ca)
        self.leaf.extensions = {"names": names()}
        # Further certificates of the file.
        self.others = []

    def _certificate(self, place, issuer):
        extensions = {
            "basic": extension("2.5.29.19", sequence(TRUE), TRUE),
            "usage": extension("2.5.29.15", value(0x03, b"\x01\x86"), TRUE)}
        return der.Certificate(
            name((COMMON_NAME, value(UTF8, place.encode()))), key(self.directory, "P-256", place),
            extensions, issuer)


def names(*others):
    return extension("2.5.29.17", sequence(value(DNS, b"localhost"), *others))


def constraints(permitted=(), excluded=(), critical=TRUE):
    lists = [value(tag, *map(sequence, bases))
             for tag, bases in ((0xA0, permitted), (0xA1, excluded)) if bases]
    return extension("2.5.29.30", sequence(*lists), critical)


def policies(*identifiers):
    return extension("2.5.29.32", sequence(*(sequence(oid(each)) for each in identifiers)))


# Each trait is a function of the chain and of the certificate at one of its places.
TRAITS = {}


def trait(label, places=PLACES):
    def register(change):
        TRAITS[label] = change, places

    return register


def fields(label, places=PLACES, **values):
    trait(label, places)(lambda _, certificate: vars(certificate).update(values))


def extensions(label, places=PLACES, **values):
    trait(label, places)(lambda _, certificate: certificate.extensions.update(values))


def add_attribute(text, _, certificate, kind=UNIT):
    certificate.subject = sequence(certificate.subject[2:], name((kind, text))[2:])


for label, text in {
    "_": value(PRINTABLE, b"a_b"), "@": value(PRINTABLE, b"a@b"), "*&": value(PRINTABLE, b"*&"),
    "UTF-8": value(UTF8, "a_é".encode()), "T61": value(0x14, b"\xe9"), "IA5": value(0x16, b"\xe9"),
    "BMP": value(0x1E, "é".encode("utf-16-be")), "numeric": value(0x12, b"1a"),
    "universal": value(0x1C, "a".encode("utf-32-be")), "bits": value(0x03, b"\0a"),
}.items():
    trait(f"name: {label}")(functools.partial(add_attribute, text))


@trait("issuer in another string type", ("leaf", "ca", "spare"))
def _(_, certificate):
    certificate.issuer_name = certificate.issuer.subject.replace(
        oid(COMMON_NAME) + bytes([UTF8]), oid(COMMON_NAME) + bytes([PRINTABLE]))


fields("negative serial", serial=integer(-5))
fields("serial of 0", serial=integer(0))
fields("serial of 30 bytes", serial=integer(1 << 235))
fields("padded length", serial=b"\x02\x81\x01\x07")
fields("version 1", AUTHORITIES, version=1)


def set_key(kind, chain, certificate):
    certificate.key = key(chain.directory, kind, "")


for kind in KEYS:
    trait(f"key: {kind}")(functools.partial(set_key, kind))


@trait("key: compressed")
def _(_, certificate):
    certificate.public = der.openssl(
        "ec", "-in", certificate.key.path, "-pubout", "-outform", "DER", "-conv_form", "compressed")


def sign(kind, digest, pss, chain, certificate):
    if kind == "RSA":
        set_key(kind, chain, certificate.issuer or certificate)
    certificate.digest, certificate.pss = digest, pss


for how in [
    *(("EC", digest, None) for digest in ("sha1", "sha224", "sha512")),
    *(("RSA", digest, None) for digest in ("sha224", "sha512", "sha512-256", "sha3-256")),
    *(("RSA", "sha256", pss) for pss in ((32, "sha256"), (20, "sha256"), (222, "sha256"))),
    ("RSA", "sha256", (32, "sha384")), ("RSA", "sha384", (48, "sha384")),
]:
    trait(f"signature: {how}")(functools.partial(sign, *how))

URIS = [
    "spiffe://example.com/a b", "urn:a:%zz", "https://example.com/%zz", "https://example.com?%zz",
    "https://example.com#%z", "https://a b/", "https://example.com./", "https://a..b/", "a.b:80/c",
    "https://example.com:x/", "https://a:1:2/", "db://a:1:2/", "https://[::1]:8200/", "://a",
    "https://[192.0.2.1]/", "https://u:p@a/", "https://u|@a/", "https://{a}/", "192.0.2.1:80",
    "https://a%41/", "a b", "https://a/\t", "file:///a",
]
for label, entry in {
    **{uri: value(URI, uri.encode()) for uri in URIS},
    "DNS in UTF-8": value(DNS, "é.example".encode()), "DNS with a space": value(DNS, b"a b."),
    "mailbox without @": value(EMAIL, b"a"), "a network": value(ADDRESS, bytes(8)), "UPN": UPN,
}.items():
    extensions(f"alternative name: {label}", ("leaf", "spare"), names=names(entry))

LIST = "2.5.29.31"
POINT = value(URI, b"http://example.com/crl")
ISSUERS = sequence(sequence(oid("1.3.6.1.5.5.7.48.2"), POINT))
PRIVATE = extension("1.3.6.1.4.1.32473.1", der.NULL)
extensions("two lists of names", names=names(), again=names())
extensions("two private extensions", first=PRIVATE, second=PRIVATE)
extensions("malformed private extension", odd=extension("1.3.6.1.4.1.32473.1", b"\xff"))
extensions("critical as 01", names=extension("2.5.29.17", sequence(POINT), b"\x01\x01\x01"),
           places=AUTHORITIES)
extensions("critical as false", odd=extension(LIST, sequence(), b"\x01\x01\x00"))
extensions("critical access", odd=extension("1.3.6.1.5.5.7.1.1", ISSUERS, TRUE))
extensions("malformed access", odd=extension("1.3.6.1.5.5.7.1.1", sequence(POINT)))
extensions("critical key identifier", odd=extension("2.5.29.14", value(0x04, b"a"), TRUE))
extensions("critical Netscape type",
           odd=extension("2.16.840.1.113730.1.1", value(0x03, b"\x02\x44"), TRUE))
extensions("critical private", odd=extension("1.3.6.1.4.1.32473.1", der.NULL, TRUE))
extensions("critical UPN alone", AUTHORITIES, names=extension("2.5.29.17", sequence(UPN), TRUE))
extensions("critical CRL",
           odd=extension(LIST, sequence(sequence(value(0xA0, value(0xA0, POINT)))), TRUE))
extensions("relative CRL", odd=extension(
    LIST, sequence(sequence(value(0xA0, value(0xA1, sequence(oid(UNIT), value(UTF8, b"a"))))))))
UUID = f"2.25.{2**120}"
extensions("UUID as an extension", odd=extension(UUID, der.NULL))
extensions("UUID as a usage",
           purpose=extension("2.5.29.37", sequence(oid("1.3.6.1.5.5.7.3.1"), oid(UUID))))
extensions("UUID as an access method",
           odd=extension("1.3.6.1.5.5.7.1.1", sequence(sequence(oid(UUID), POINT))))
extensions("UUID as a policy", policies=policies(UUID))
trait("UUID as an attribute")(functools.partial(add_attribute, value(UTF8, b"a"), kind=UUID))
extensions("one policy twice", policies=policies(POLICY, POLICY))
for label, usage in {
    "server": "1.3.6.1.5.5.7.3.1", "client": "1.3.6.1.5.5.7.3.2", "any": "2.5.29.37.0",
    "server-gated": "1.3.6.1.4.1.311.10.3.3",
}.items():
    extensions(f"usage: {label}", purpose=extension("2.5.29.37", sequence(oid(usage))))
extensions("no basic constraints", AUTHORITIES, basic=b"")
extensions("CA as 01", AUTHORITIES, basic=extension("2.5.29.19", sequence(b"\x01\x01\x01"), TRUE))
ONE_BELOW = extension("2.5.29.19", sequence(TRUE, integer(1)), TRUE)
extensions("path length 1", AUTHORITIES, basic=ONE_BELOW)

for label, entry in {
    "a trailing dot": value(DNS, b"example.com."), "a leading dot": value(DNS, b".example.com"),
    "an address as URI": value(URI, b"192.0.2.1"), "a mailbox": value(EMAIL, b"a@example.com"),
    "a bad mailbox": value(EMAIL, b"a..b@example.com"), "a directory": DIRECTORY, "a UPN": UPN,
    "a network": value(ADDRESS, bytes([192, 0, 2, 0, 255, 255, 254, 0])),
    "a gap in the mask": value(ADDRESS, bytes([192, 0, 2, 0, 255, 0, 255, 0])),
}.items():
    extensions(f"excludes {label}", AUTHORITIES, limits=constraints(excluded=[entry]))
extensions("excludes a directory, not critically", AUTHORITIES,
           limits=constraints(excluded=[DIRECTORY], critical=b""))
extensions("empty constraints", AUTHORITIES, limits=constraints())


def constrain(excluded, entry, chain, certificate):
    certificate.extensions["limits"] = constraints(excluded=[excluded])
    chain.leaf.extensions["names"] = names(entry)


for tag, text, excluded in [
    (URI, b"urn:a:b", DNS), (URI, b"https://192.0.2.1/", DNS), (URI, b"spiffe://a:1/b", DNS),
    (URI, b"https://b.a.example.com/", URI), (DNS, b"b.example.org.", DNS),
    (DNS, b"*.example.com", DNS), (DNS, b"*.example.org", DNS), (EMAIL, b"a b@example.org", DNS),
    (EMAIL, b"a@b.a.example.com", EMAIL), (EMAIL, b"a@example.com", EMAIL),
]:
    trait(f"constrained: {text.decode()}", AUTHORITIES)(
        functools.partial(constrain, value(excluded, b"a.example.com"), value(tag, text)))


def require_policy(of_ca, of_leaf, chain, certificate):
    certificate.extensions["required"] = extension("2.5.29.36", sequence(integer(0, 0x80)), TRUE)
    chain.ca.extensions["policies"] = policies(of_ca)
    chain.leaf.extensions["policies"] = policies(of_leaf) if of_leaf else b""


for pair in [(POLICY, POLICY), (POLICY, None), (POLICY, f"{POLICY}.1"), ("2.5.29.32.0", POLICY)]:
    trait(f"explicit policy: {pair}", AUTHORITIES)(functools.partial(require_policy, *pair))


@trait("a self-issued CA below a path length", ("root",))
def _(chain, root):
    root.extensions["basic"] = ONE_BELOW
    # With key identifiers, so that nobody takes it for self-signed.
    chain.ca.extensions["identifier"] = extension("2.5.29.14", value(0x04, b"old"))
    chain.spare.subject, chain.spare.issuer = chain.ca.subject, chain.ca
    chain.spare.extensions |= {
        "identifier": extension("2.5.29.14", value(0x04, b"new")),
        "signer": extension("2.5.29.35", sequence(value(0x80, b"old")))}
    chain.leaf.extensions["signer"] = extension("2.5.29.35", sequence(value(0x80, b"new")))
    chain.leaf.issuer = chain.spare
    chain.others.append(chain.spare)


@trait("a second issue with SHA-224", ("ca",))
def _(chain, ca):
    chain.others.append(der.Certificate(**vars(ca) | {"digest": "sha224"}))


def all_cases():
    """Each trait at each of its places, and whether the root is sent."""
    return [(label, place, sends_root)
            for label, (_, places) in TRAITS.items() for place in places
            for sends_root in (False, True) if place == "root" or not sends_root]


def write(directory, label, place, sends_root):
    """Returns the files of the chain, of its key, and of its root."""
    chain = Chain(directory)
    if label:
        TRAITS[label][0](chain, getattr(chain, place))
    root = chain.root.pem()
    spare = [chain.spare] if place == "spare" else []
    sent = b"".join(each.pem() for each in [chain.leaf, *chain.others, chain.ca, *spare])
    (directory / "chain.pem").write_bytes(sent + root * sends_root)
    (directory / "root.pem").write_bytes(root)
    return directory / "chain.pem", chain.leaf.key.path, directory / "root.pem"
