import FHIRCore
import FHIRValidation
import JSON

/// The patients that a resource names in any element.
package struct PatientMentions: Sendable {
    /// The id of a Patient itself, and of each Patient that is referred to, under any base URL.
    package private(set) var ids: Set<String> = []
    /// The NHS numbers of references, and of the Patients inside the resource.
    package private(set) var numbers: Set<String> = []
    /// Contained Patients, and those in the entries of a Bundle.
    private(set) var innerPatients = 0

    /// Every string is examined, since search also indexes the malformed references of an invalid resource.
    package init(in resource: JSONObject) {
        for member in resource.members { visit(member.value, name: member.name) }
        if resource["resourceType"] == "Patient", let id = resource["id"]?.string { ids.insert(id) }
    }

    /// The NHS numbers among a Patient's identifiers.
    package static func numbers(of patient: JSONObject) -> Set<String> {
        Set((patient["identifier"]?.array ?? []).compactMap(value))
    }

    /// The NHS number that stands for the target of a Reference which has no relative or contained target.
    static func number(ofReference element: JSONValue) -> String? {
        guard let number = element["identifier"].flatMap(value),
            element["type"]?.string ?? "Patient" == "Patient"
        else { return nil }
        switch element["reference"]?.string.map(ReferenceTarget.init) {
        case .relative?, .contained?: return nil
        default: return number
        }
    }

    private static func value(_ identifier: JSONValue) -> String? {
        guard identifier["system"]?.string == NHSNumber.system,
            let value = identifier["value"]?.string, ResourceID.isValid(value)
        else { return nil }
        return value
    }

    /// A reference to a Patient has `Patient/` at its start, or in a URL.
    private static func mayNamePatient(_ text: String) -> Bool {
        guard text.utf8.count > 8 else { return false }
        var text: String = text
        return text.withUTF8 { bytes in
            func isMarked(at offset: Int) -> Bool {
                let word = UnsafeRawBufferPointer(bytes).loadUnaligned(
                    fromByteOffset: offset, as: UInt64.self)
                // The eight bytes of `Patient/`.
                return UInt64(bigEndian: word) == 0x5061_7469_656E_742F
            }
            return isMarked(at: 0)
                || bytes.starts(with: "http".utf8)
                    && (1..<bytes.count - 7).contains(where: isMarked(at:))
        }
    }

    private mutating func visit(_ json: JSONValue, name: String) {
        switch json {
        case .array(let values): for value in values { visit(value, name: name) }
        case .object(let object):
            if object["resourceType"] == "Patient" {
                innerPatients += 1
                numbers.formUnion(Self.numbers(of: object))
                // The id of a contained resource means nothing outside its container.
                if name != "contained", let id = object["id"]?.string, ResourceID.isValid(id) {
                    ids.insert(id)
                }
            } else if let number = Self.number(ofReference: json) {
                numbers.insert(number)
            }
            for member in object.members { visit(member.value, name: member.name) }
        case .string(let text) where Self.mayNamePatient(text):
            let unversioned = text.utf8.prefix { $0 != UInt8(ascii: "|") }
            switch ReferenceTarget(String(decoding: unversioned, as: UTF8.self)) {
            case .relative("Patient", let id, _), .absolute(_, "Patient", let id, _): ids.insert(id)
            default: break
            }
        default: break
        }
    }
}
