/// The errors that keep a pair from loading under any TLS policy: one for each damaged file, or
/// else one for a key that does not match the certificate.
///
/// - Parameters:
///   - chain: nil for a missing file, which gives no error.
///   - key: likewise nil for a missing file.
package func loadErrors(chain: NamedBytes?, key: NamedBytes?) -> [TLSError] {
  func errors(of load: () throws(TLSError) -> Void) -> [TLSError] {
    do { try load() } catch { return [error] }
    return []
  }
  var pairErrors: [TLSError] = []
  if let chain, let key {
    pairErrors = errors { () throws(TLSError) in
      _ = try TLSCredentials(
        PEMFile(chain), keyFile: PEMFile(key), replacing: nil, roots: KnownRoots(authorities: nil))
    }
    if pairErrors.isEmpty { return [] }
  }
  let chainErrors = errors { () throws(TLSError) in
    if let chain { _ = try PEMFile(chain).certificates() }
  }
  let keyErrors = errors { () throws(TLSError) in
    if let key { _ = try PEMFile(key).privateKey() }
  }
  let fileErrors = chainErrors + keyErrors
  return fileErrors.isEmpty ? pairErrors : fileErrors
}

package func loadErrors(authorities file: NamedBytes, verifiesClients: Bool) -> [TLSError] {
  do { _ = try PEMFile(file).certificates(skipsMisplaced: !verifiesClients) } catch {
    return [error]
  }
  return []
}
