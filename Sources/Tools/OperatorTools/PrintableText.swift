/// The bytes as text, or nil if they are not UTF-8 or hold an ASCII control character. It reads every byte of every
/// printed value, so it is not in `spinectl`, which is compiled without optimisation.
package func printableText(_ bytes: [UInt8]) -> String? {
    bytes.contains { $0 < 0x20 || $0 == 0x7F } ? nil : String(validating: bytes, as: UTF8.self)
}
