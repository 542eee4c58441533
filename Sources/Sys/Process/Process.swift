import CLinux
import Glibc

/// Reads the process's environment. Call it once at the start, before another thread could change
/// it.
package func processEnvironment() -> [String: String] {
  var variables: [String: String] = [:]
  // environ(7) ends with a null pointer, and no other thread changes it yet.
  for text in unsafe strings(clinux_environment()) {
    if let equals = text.utf8.firstIndex(of: UInt8(ascii: "=")) {
      variables[String(text[..<equals])] = String(text[text.index(after: equals)...])
    }
  }
  return variables
}

/// The arguments after the program's name. This avoids Swift's `CommandLine`, which silently
/// returns no arguments if /proc is not mounted.
package func processArguments() -> [String] {
  // argv ends with a null pointer, and never changes.
  Array(unsafe strings(clinux_arguments()).dropFirst())
}

/// Copies an array of C strings that ends with a null pointer. Nothing may change the array
/// meanwhile.
private func strings(_ list: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>?) -> [String] {
  var strings: [String] = []
  while let text = unsafe list?[strings.count] { strings.append(unsafe String(cString: text)) }
  return strings
}

/// Makes this process not dumpable (prctl(2), PR_SET_DUMPABLE). Call it before any secret is read.
///
/// - The process leaves no core dump.
/// - Other processes of the same user need CAP_SYS_PTRACE to trace it, or to read its memory,
///   environment or descriptors. So gdb, perf and /proc/PID/fd need root.
/// - The process can still read the files that it needs in /proc/self (`statm`, `cgroup`). Its own
///   `environ` and `mem` need root.
///
/// - Throws: the error of prctl(2), which only a sandbox can cause.
package func forbidDumps() throws(SystemError) {
  _ = try systemCall("prctl") { clinux_forbid_dumps() }
}

/// Opens /dev/null for each standard stream that is closed. Call it before opening anything else.
/// Otherwise a file or socket could get the stream's descriptor, and receive the log.
package func openStandardStreams() {
  var fd: Int32
  // open(2) returns the lowest free file descriptor, or -1 if a sandbox hides /dev/null.
  repeat { fd = unsafe open("/dev/null", O_RDWR) } while (0...STDERR_FILENO).contains(fd)
  if fd >= 0 { _ = close(fd) }
}

/// Blocks until all of `text` is written.
package func writeToStandardOutput(_ text: String) throws(SystemError) {
  var rest = Array(text.utf8)[...]
  while !rest.isEmpty {
    var waiting = pollfd(fd: STDOUT_FILENO, events: Int16(POLLOUT), revents: 0)
    // poll(2) reads and fills one entry. If the stream is broken, write(2) reports the error.
    _ = unsafe poll(&waiting, 1, -1)
    // The bytes stay in place during the call.
    let count = try systemCall("write") {
      unsafe rest.prefix(4096).withUnsafeBytes {
        unsafe write(STDOUT_FILENO, $0.baseAddress, $0.count)
      }
    }
    rest = rest.dropFirst(count)
  }
}

/// Writes a final message before the process exits. Gives up if standard error stays unwritable for
/// one second.
package func writeToStandardError(_ text: String) {
  var rest = Array(text.utf8)[...]
  while !rest.isEmpty {
    var waiting = pollfd(fd: STDERR_FILENO, events: Int16(POLLOUT), revents: 0)
    // poll(2) reads and fills one entry.
    guard unsafe poll(&waiting, 1, 1000) > 0 else { return }
    // Write at most 4,096 bytes, which a writable pipe accepts without blocking (PIPE_BUF,
    // pipe(7)). The bytes stay in place during the call. An error ends the loop, because there is
    // nowhere else to report it.
    let count = unsafe rest.prefix(4096).withUnsafeBytes { bytes in
      unsafe write(STDERR_FILENO, bytes.baseAddress, bytes.count)
    }
    guard count > 0 else { return }
    rest = rest.dropFirst(count)
  }
}

package func hostName() -> String {
  var name = [CChar](repeating: 0, count: Int(HOST_NAME_MAX) + 1)
  // gethostname(2) does not write the last byte, which stays 0.
  return unsafe gethostname(&name, name.count - 1) == 0 ? String(untilNUL: name) : ""
}
