/// A prescription's short-form ID, such as `24F5DA-A83008-7EFE6Z`.
package struct PrescriptionID: Hashable, Sendable {
    /// In capitals.
    package let text: String
    /// The id of its Task. A FHIR id cannot hold `+`.
    package let taskID: String

    /// nil unless it is three groups of six, and the last character is the check of ISO/IEC 7064 MOD 37-2.
    package init?(_ given: String) {
        guard given.utf8.count == 20 else { return nil }
        var bytes: [UInt8] = Array(given.utf8)
        var sum: Int = 0
        for index in 0..<20 {
            if index == 6 || index == 13 {
                guard bytes[index] == UInt8(ascii: "-") else { return nil }
                continue
            }
            if (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(bytes[index]) {
                bytes[index] -= 0x20
            }
            let value: UInt8
            switch bytes[index] {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): value = bytes[index] - UInt8(ascii: "0")
            case UInt8(ascii: "A")...UInt8(ascii: "Z"):
                value = bytes[index] - UInt8(ascii: "A") + 10
            case UInt8(ascii: "+") where index == 19: value = 36
            default: return nil
            }
            sum = (sum * 2 + Int(value)) % 37
        }
        guard sum == 1 else { return nil }
        text = String(decoding: bytes, as: UTF8.self)
        if bytes[19] == UInt8(ascii: "+") { bytes[19] = UInt8(ascii: ".") }
        taskID = "eps-" + String(decoding: bytes, as: UTF8.self)
    }

    package static func invalid(_ given: String, _ code: ServiceError.Code) -> ServiceError {
        ServiceError(
            code,
            "\(quoted(given)) is not a prescription ID: three groups of six letters or digits, of which the last is a check character"
        )
    }
}
