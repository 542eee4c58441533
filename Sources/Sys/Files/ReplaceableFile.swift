import Glibc

/// Checks to run before `replaceFile`, so that a mistyped path cannot destroy a private key or
/// /dev/null.
package enum ReplaceableFile {
  package enum Refusal: Error, CustomStringConvertible {
    /// The file cannot be read, so its content is unknown.
    case unread(FileContents.Failure)
    case otherContent

    /// The text that a message puts after the path and a colon.
    package var description: String {
      switch self {
      case .unread(let failure): failure.description
      case .otherContent: "has other content: name a file that does not exist"
      }
    }
  }

  /// Reads the file that would be replaced; nil if there is none.
  ///
  /// - Parameter isOurs: recognizes a file that this program wrote, even a damaged one. For any
  ///   other file, `read` throws.
  package static func read(
    _ path: String, bytesMax: Int, followsLink: Bool, isOurs: (FileContents) -> Bool
  ) throws(Refusal) -> FileContents? {
    let file: FileContents
    do {
      file = try FileContents(
        path: path, bytesMax: bytesMax, followsLink: followsLink, advises: false)
    } catch {
      if error.isMissing { return nil }
      throw .unread(error)
    }
    guard isOurs(file) else { throw .otherContent }
    return file
  }

  /// Why this user cannot create a file at `path`; nil if it can.
  ///
  /// - Parameter remedy: the advice to give if the directory does not exist.
  package static func directoryProblem(of path: String, remedy: String) -> String? {
    // `directories(of:)` lists the file's own directory last. access(2) only reads the string.
    guard let directory = directories(of: path).last, unsafe access(directory, W_OK | X_OK) != 0
    else { return nil }
    let code = errno
    return code == ENOENT
      ? "its directory does not exist; \(remedy)"
      : "its directory cannot be written to: \(SystemError.text(of: code))"
  }
}
