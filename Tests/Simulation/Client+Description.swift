extension Client: CustomStringConvertible {
  var description: String {
    let ending = end.map { "\($0)" } ?? "-"
    return "c\(serial) \(address) (\(options)): "
      + "sent \(checker.sent) of \(checker.expectations.count), received \(checker.answered); "
      + "ended \(ending), close reason \(closeReason ?? "-")"
  }
}
