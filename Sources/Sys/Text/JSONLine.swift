import FoundationEssentials

package func jsonLine(_ value: some Encodable) -> String {
  let encoder = JSONEncoder()
  encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
  // Encoding fails only for numbers that are not finite.
  return String(decoding: (try? encoder.encode(value)) ?? Data(), as: UTF8.self) + "\n"
}
