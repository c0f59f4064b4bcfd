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
        visitMembers(of: resource)
        if resource["resourceType"] == "Patient", let id = resource["id"]?.string { ids.insert(id) }
    }

    /// The NHS numbers among a Patient's identifiers.
    package static func numbers(of patient: JSONObject) -> Set<String> {
        Set((patient["identifier"]?.array ?? []).compactMap(value))
    }

    /// The NHS number that stands for the target of a Reference which has no relative target. A contained Patient
    /// is only a copy of the person that the number names.
    static func number(ofReference element: JSONValue) -> String? {
        guard let number = element["identifier"].flatMap(value),
            element["type"]?.string ?? "Patient" == "Patient"
        else { return nil }
        if case .relative? = element["reference"]?.string.map(ReferenceTarget.init) { return nil }
        return number
    }

    private static func value(_ identifier: JSONValue) -> String? {
        guard identifier.has("system", equalTo: NHSNumber.system),
            let value = identifier["value"]?.string, ResourceID.isValid(value)
        else { return nil }
        return value
    }

    /// A reference to a Patient has `Patient/` at its start, or in a URL.
    @inline(__always)
    private static func mayNamePatient(_ text: String) -> Bool {
        guard text.utf8.count > 8 else { return false }
        return text.utf8.withContiguousStorageIfAvailable {
            mayNamePatient(UnsafeRawBufferPointer($0))
        } ?? true
    }

    /// - Parameter text: at least 8 bytes.
    private static func mayNamePatient(_ text: UnsafeRawBufferPointer) -> Bool {
        func word(at offset: Int) -> UInt64 {
            UInt64(bigEndian: text.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
        // The bytes of `Patient/`, and those of `http`.
        let (mark, scheme): (UInt64, UInt64) = (0x5061_7469_656E_742F, 0x6874_7470)
        guard word(at: 0) >> 32 == scheme else { return word(at: 0) == mark }
        let (ones, last): (UInt64, Int) = (0x0101_0101_0101_0101, text.count - 8)
        var start: Int = 0
        while start <= last {
            // Each `P` becomes a zero byte, and the subtraction sets the top bit of that.
            let rest: UInt64 = word(at: start) ^ (ones &* 0x50)
            if (rest &- ones) & ~rest & (ones &* 0x80) != 0,
                (start...min(start + 7, last)).contains(where: { word(at: $0) == mark })
            {
                return true
            }
            start &+= 8
        }
        return false
    }

    /// - Returns: false if the object is neither a resource nor a logical reference, as most are.
    @discardableResult
    private mutating func visitMembers(of object: JSONObject) -> Bool {
        object.members.withUnsafeBufferPointer { members in
            var mayBePatient: Bool = false
            for index in members.indices {
                if case .string(let text) = members[index].value {
                    if Self.mayNamePatient(text) { add(reference: text) }
                    if sameScalars(members[index].name, "resourceType") { mayBePatient = true }
                } else {
                    visit(members[index].value, name: members[index].name)
                    if sameScalars(members[index].name, "identifier") { mayBePatient = true }
                }
            }
            return mayBePatient
        }
    }

    private mutating func visit(_ json: JSONValue, name: String) {
        switch json {
        case .array(let values): for value in values { visit(value, name: name) }
        case .object(let object): if visitMembers(of: object) { add(object, name: name) }
        case .string(let text) where Self.mayNamePatient(text): add(reference: text)
        default: break
        }
    }

    @inline(never)
    private mutating func add(_ object: JSONObject, name: String) {
        if object.has("resourceType", equalTo: "Patient") {
            innerPatients += 1
            numbers.formUnion(Self.numbers(of: object))
            // The id of a contained resource means nothing outside its container.
            if name != "contained", let id = object["id"]?.string, ResourceID.isValid(id) {
                ids.insert(id)
            }
        } else if let number = Self.number(ofReference: .object(object)) {
            numbers.insert(number)
        }
    }

    @inline(never)
    private mutating func add(reference text: String) {
        if let url = ResourceURL(text), url.type == "Patient" { ids.insert(url.id) }
    }
}
