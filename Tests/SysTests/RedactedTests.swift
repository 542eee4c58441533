import Testing

@testable import Sys

@Suite("A secret given instead of a file path is redacted")
struct RedactedTests {
  @Test(arguments: [
    "/etc/ssl/private/vault.example.com/key", "./key", "../certs/prod/vault-redirector/key",
    "key.pem", "certs/vault-a.example.com/fullchain.pem",
    "/run/credentials/vault-redirector.service/key",
    "/nix/store/0c5b8v1k3z1i1rqx7l5d6m9l2a8n4p3s-certificates/ca", "/", "/missing",
    "secrets/consul_token", "options",
    "10.0.0.0/8 10.1.0.0/16", "/etc/Vault2/certificates/production/redirector/key",
  ])
  func names(text: String) { #expect(redacted(text) == text) }

  @Test(arguments: [
    // An EC key, and the same key file in base64.
    "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgevZzL1gdAFr88hb2",
    "LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1JR0hBZ0VBTUJNR0J5cUdTTTQ5",
    "-----BEGIN PRIVATE KEY-----\\nMIGHAgEAMBMG\\n-----END PRIVATE KEY-----",
    "/-----BEGIN PRIVATE KEY----- MIGHAgEAMBMG", "/etc/key\n.pem",
    // A ticket key.
    "/Wx1ffqdX0wSqnvNsCSNDq2kQMPC6Uh5OZ6Qb2HrsDUMZBr4dnYwYI9Dd/3F+2aw",
    "b1946ac9-0000-4000-8000-123456789abc", "hvs.CAESIJ/with/slash", "s.8Xq2vLr0mYtZ4nWc6PbK1dHs",
    "eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJ2In0.c2lnbmF0dXJlIG9mIHRoZSB0b2tlbg",
    "5d41402abc4b2a76b9719d911017c592",
  ])
  func secrets(text: String) {
    #expect(redacted(text) == "[redacted: may be a key]")
  }
}
