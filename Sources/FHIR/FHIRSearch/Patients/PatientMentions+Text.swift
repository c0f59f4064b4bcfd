import FHIRValidation
import JSON

extension PatientMentions {
    /// True only if a Patient names no patient but itself. It builds no tree, and returns false wherever only the tree
    /// can tell.
    ///
    /// - Parameter patient: its `resourceType` is `Patient`.
    package static func areOnlyItself(inPatient patient: CompactJSON) -> Bool {
        hasOneMention(patient)
    }

    /// Returns the id of the Patient that `subject` or `patient` refers to, if the resource names no other patient. It
    /// returns nil wherever only the tree can tell.
    static func onlySubject(in resource: CompactJSON) -> String? {
        let reference: JSONValue? = resource.read { (root: CompactJSON.Value) -> JSONValue? in
            let subject: CompactJSON.Value? = root["subject"] ?? root["patient"]
            guard let text = subject?["reference"], text.isString else { return nil }
            return text.parsed
        }
        guard let reference, hasOneMention(resource) else { return nil }
        return PatientMentions(in: JSONObject([JSONObject.Member("reference", reference)])).ids
            .first
    }

    /// A mention needs a string with `Patient/`, a string `Patient`, or an `identifier` that is an object with the system
    /// of NHS numbers. A Patient's own `identifier` is an array. No escape can hide any of these in a compact text.
    private static func hasOneMention(_ resource: CompactJSON) -> Bool {
        resource.read { root in
            countTypeNames(in: UnsafeRawBufferPointer(root.bytes)) == 1
                && !root.containsMember(named: "identifier") {
                    $0["system"]?.isString(NHSNumber.system) == true
                }
        }
    }

    /// How often `Patient` ends a string or is followed by a slash.
    private static func countTypeNames(in text: UnsafeRawBufferPointer) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        func word(at offset: Int) -> UInt64 {
            UInt64(littleEndian: text.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
        var (start, count): (Int, Int) = (0, 0)
        while start &+ 8 <= text.count {
            // Each P becomes a zero byte, and the subtraction sets the top bit of the lowest one.
            let masked: UInt64 = word(at: start) ^ (ones &* 0x50)
            let found: UInt64 = (masked &- ones) & ~masked & (ones &* 0x80)
            guard found != 0 else {
                start &+= 8
                continue
            }
            start += found.trailingZeroBitCount / 8
            guard start + 8 <= text.count else { break }
            // The eight bytes of `Patient"` and of `Patient/`.
            let next: UInt64 = word(at: start).byteSwapped
            if next == 0x5061_7469_656E_7422 || next == 0x5061_7469_656E_742F { count += 1 }
            start += 1
        }
        return count
    }
}
