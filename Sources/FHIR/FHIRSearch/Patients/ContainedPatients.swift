import FHIRCore
import FHIRValidation
import JSON

/// Gives each reference to a contained Patient that Patient's NHS number as its `identifier`. The index has the numbers of
/// references only, so the resource would otherwise be in nobody's record.
package struct ContainedPatients {
    /// By `#id`, those that have an NHS number.
    private var patients: [String: JSONObject] = [:]
    /// A reference whose own NHS number its Patient does not have.
    package private(set) var contradicted: String?
    package private(set) var numbered: JSONObject

    /// nil if there is no such Patient. A Patient's own links are left alone, because a number would make them merges.
    package init?(in resource: JSONObject) {
        guard let contained: [JSONValue] = resource["contained"]?.array,
            !resource.has("resourceType", equalTo: "Patient")
        else { return nil }
        for inner in contained.compactMap(\.object)
        where inner.has("resourceType", equalTo: "Patient")
            && !PatientMentions.numbers(of: inner).isEmpty
        {
            if let id: String = inner["id"]?.string { patients["#" + id] = inner }
        }
        guard !patients.isEmpty else { return nil }
        numbered = resource
        for member in resource.members where member.name != "contained" {
            let value: JSONValue = numbering(member.value)
            numbered[member.name] = value
        }
    }

    private mutating func numbering(_ json: JSONValue) -> JSONValue {
        if let items: [JSONValue] = json.array { return .array(items.map { numbering($0) }) }
        guard let members = json.object?.members else { return json }
        var object = JSONObject(members.map { JSONObject.Member($0.name, numbering($0.value)) })
        guard let link: String = object["reference"]?.string, let patient = patients[link] else {
            return .object(object)
        }
        let present: Set<String> = PatientRecords.presentNumbers(of: patient)
        if let own: String = PatientMentions.number(ofReference: json) {
            if !PatientMentions.numbers(of: patient).contains(own) { contradicted = link }
        } else if object["identifier"] == nil, present.count == 1, let number = present.first {
            object["identifier"] = ["system": .string(NHSNumber.system), "value": .string(number)]
        }
        return .object(object)
    }
}
