/// The NHS number: nine digits and a modulus 11 check digit.
package enum NHSNumber {
    package static let system = "https://fhir.nhs.uk/Id/nhs-number"

    /// Whether the text is exactly ten digits, the last of which is the check digit.
    package static func isValid(_ text: String) -> Bool {
        guard text.utf8.count == 10 else { return false }
        return text.withBytes { digits in
            // The weights are 10 down to 2, and 1 for the check digit. If the check value would be 10,
            // no digit makes the sum a multiple of 11; such numbers are not issued.
            var sum: Int = 0
            for at in 0..<10 {
                guard digits[at].isDigit else { return false }
                sum += (10 - at) * Int(digits[at] - 0x30)
            }
            return sum % 11 == 0
        }
    }
}
