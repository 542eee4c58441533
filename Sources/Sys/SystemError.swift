import Glibc

/// A failed system call and its errno.
package struct SystemError: Error, Hashable, CustomStringConvertible {
  /// The errno; never 0.
  package let code: Int32
  /// The name of the system call, such as `bind`.
  package let call: String

  package init(_ call: String, code: Int32) {
    self.call = call
    self.code = code
  }

  /// The call and the reason, such as `bind: Address already in use`.
  package var description: String { "\(call): \(Self.text(of: code))" }

  package static func text(of code: Int32) -> String {
    // The buffer is larger than any message of glibc, and strerror_r ends its text with a NUL.
    var buffer = [CChar](repeating: 0, count: 256)
    guard unsafe strerror_r(code, &buffer, buffer.count) == 0 else { return "error \(code)" }
    return String(untilNUL: buffer)
  }
}

extension String {
  package init(untilNUL buffer: [CChar]) {
    self.init(
      decoding: buffer.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
  }
}

/// Runs a call that returns -1 on failure, and repeats it when a signal interrupts it.
@inline(__always)
package func systemCall<Result: FixedWidthInteger>(
  _ name: StaticString, _ body: () -> Result
) throws(SystemError) -> Result {
  while true {
    let result = body()
    if result != -1 { return result }
    let code = errno
    if code != EINTR { throw SystemError("\(name)", code: code) }
  }
}
