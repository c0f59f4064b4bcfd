import FHIRValidation
import JSON

/// Finds the patients that a resource concerns.
enum PatientReferences {
    /// The id of a Patient itself, and of each Patient that is referred to anywhere in the resource, under any base URL.
    /// Every string is examined, since search also indexes the malformed references of an invalid resource.
    static func ids(in resource: JSONObject) -> Set<String> {
        var ids: Set<String> = []
        func visit(_ json: JSONValue) {
            switch json {
            case .array(let values): values.forEach(visit)
            case .object(let object): for member in object.members { visit(member.value) }
            case .string(let text)
            where text.utf8.starts(with: "Patient/".utf8) || text.utf8.starts(with: "http".utf8):
                let unversioned = text.utf8.prefix { $0 != UInt8(ascii: "|") }
                switch ReferenceTarget(String(decoding: unversioned, as: UTF8.self)) {
                case .relative("Patient", let id, _), .absolute(_, "Patient", let id, _):
                    ids.insert(id)
                default: break
                }
            default: break
            }
        }
        visit(.object(resource))
        if resource["resourceType"] == "Patient", let id = resource["id"]?.string { ids.insert(id) }
        // A record pointer names its patient by the NHS number alone, which is the Patient's id.
        if let subject = resource["subject"], subject["reference"] == nil,
            subject["identifier"]?["system"]?.string == NHSNumber.system,
            let number = subject["identifier"]?["value"]?.string, NHSNumber.isValid(number)
        {
            ids.insert(number)
        }
        return ids
    }
}
