import Glibc
import Sys
import Testing

struct ReplaceFileTests {
  private func bytes(of path: String) throws -> [UInt8] {
    try FileContents(path: path, bytesMax: 1 << 20).withBytes { span in
      span.indices.map { span[$0] }
    }
  }

  @Test func aNewFileIsForItsOwnerOnly() throws {
    let folder = try FileContentsTests.Folder()
    let path = try folder.file("file", [1, 2, 3])
    for count in [0, 1, 100_000] {
      let wanted = [UInt8](repeating: 7, count: count)
      try replaceFile(at: path, with: wanted.span)
      #expect(try bytes(of: path) == wanted)
      #expect(try FileContents(path: path, bytesMax: 1 << 20).mode == 0o600)
    }
  }

  @Test func aFailureLeavesNothingBehind() throws {
    let folder = try FileContentsTests.Folder()
    let path = "\(folder.path)/file"
    try #require(unsafe mkdir(path, 0o700) == 0)
    let bytes: [UInt8] = [1, 2, 3]
    #expect(throws: SystemError("rename", code: EISDIR)) {
      try replaceFile(at: path, with: bytes.span)
    }
    // Both directories must be empty, or they could not be removed.
    #expect(unsafe rmdir(path) == 0)
    #expect(unsafe rmdir(folder.path) == 0)
    #expect(throws: SystemError("open", code: ENOENT)) {
      try replaceFile(at: path, with: bytes.span)
    }
  }

  @Test func twoWritersNeverMixTheirFiles() throws {
    let folder = try FileContentsTests.Folder()
    let path = try folder.file("file", [UInt8](repeating: 0, count: 5000))
    let writers = try [UInt8(1), 2].map { number in
      try NamedThread(named: "writer") {
        let bytes = [UInt8](repeating: number, count: 5000)
        for _ in 0..<200 { try? replaceFile(at: path, with: bytes.span) }
      }
    }
    for _ in 0..<200 {
      let found = try bytes(of: path)
      #expect(found.count == 5000)
      #expect(Set(found).count == 1)
    }
    for writer in writers { writer.join() }
    #expect(try bytes(of: path).first != 0)
  }
}
