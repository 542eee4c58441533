import Sys
import Testing

@testable import Operator

@Suite struct QuotingTests {
  @Test(arguments: [
    "", "plain", "it's", " a b ", #"\"$a`\"#, "a\nB=c", "#;", "e\u{301}\"\u{301}", "a\\\nb",
  ])
  func whatSetupWritesIsReadBack(value: String) {
    let variables = [
      EnvironmentFile.Variable(name: "A", value: value, comment: "it's A=1"),
      .init(name: "Z", value: "z"),
    ]
    let text = EnvironmentFile(command: "X='", variables: variables).file(at: "").text
    #expect(environmentVariables(in: text) == ["A": value, "Z": "z"])
    #expect(
      systemdWords(in: "a \(shellWord(value.replacing("\\", with: ""))) z") == [
        "a", value.replacing("\\", with: ""), "z",
      ])
  }

  @Test func aFileByHandIsReadAsSystemdDoes() {
    let text = " A = it's  \r\n; B=1\nnonsense\nC='a\\b' \"c\\d\"e\nD=a\\\nb\\ c\nE=\n"
    #expect(
      environmentVariables(in: text) == ["A": "it's", "C": #"a\bc\de"#, "D": "ab c", "E": ""])
    #expect(systemdWords(in: #"A=1  "B=a \"b\"" C=c\ d"#) == ["A=1", #"B=a "b""#, "C=c d"])
  }
}
