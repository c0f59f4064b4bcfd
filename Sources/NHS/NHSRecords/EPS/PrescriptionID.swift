/// A prescription's short-form ID, such as `24F5DA-A83008-7EFE6Z`.
package struct PrescriptionID: Hashable, Sendable {
    private static let alphabet: [UInt8] = Array("0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ+".utf8)

    /// In capitals.
    package let text: String

    /// nil unless it is three groups of six, and the last character is the check of ISO/IEC 7064 MOD 37-2.
    package init?(_ given: String) {
        guard given.utf8.count == 20, given.utf8.allSatisfy({ $0 < 0x80 }) else { return nil }
        text = given.uppercased()
        let groups = text.utf8.split(separator: UInt8(ascii: "-"))
        let values: [Int] = groups.joined().compactMap(Self.alphabet.firstIndex(of:))
        guard groups.map(\.count) == [6, 6, 6], values.count == 18,
            values.dropLast().allSatisfy({ $0 < 36 }),
            values.reduce(0, { ($0 * 2 + $1) % 37 }) == 1
        else { return nil }
    }

    /// The id of its Task. A FHIR id cannot hold `+`.
    package var taskID: String { "eps-" + text.map { $0 == "+" ? "." : $0 } }

    package static func invalid(_ given: String, _ code: ServiceError.Code) -> ServiceError {
        ServiceError(
            code,
            "\(quoted(given)) is not a prescription ID: three groups of six letters or digits, of which the last is a check character"
        )
    }
}
