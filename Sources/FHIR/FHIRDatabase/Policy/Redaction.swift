import FHIRSearch
import JSON
import NHSRecords
import RecordModel

/// Removes what could locate a restricted person.
enum Redaction {
    private static let ofVeryRestricted: Set = [
        "resourceType", "id", "meta", "identifier", "active", "link", "patient",
    ]
    private static let ofRestricted = ofVeryRestricted.union([
        "name", "gender", "birthDate", "deceasedBoolean", "deceasedDateTime",
        "multipleBirthBoolean", "multipleBirthInteger", "communication", "relationship",
    ])

    /// Redacts the resource if it describes a person, and every person that it holds.
    static func apply(to json: JSONValue, _ level: Demographics.Confidentiality) -> JSONValue {
        if let items = json.array { return .array(items.map { apply(to: $0, level) }) }
        guard var object = json.object else { return json }
        guard Filing.personTypes.contains(object["resourceType"]?.string ?? "") else {
            for name in Filing.nesting {
                if let inner = object[name] { object[name] = apply(to: inner, level) }
            }
            // A narrative is made from the contained resources too.
            if object["contained"] != json["contained"] {
                object = JSONObject(object.members.filter { $0.name != "text" })
            }
            return .object(object)
        }
        let kept = level == .restricted ? ofRestricted : ofVeryRestricted
        let extensions = (object["extension"]?.array ?? []).filter {
            PatientView.unlocated.contains($0["url"]?.string ?? "")
        }
        object = JSONObject(object.members.filter { kept.contains($0.name) })
        if level == .restricted, !extensions.isEmpty { object["extension"] = .array(extensions) }
        return .object(object)
    }

    /// The tag `SUBSETTED` tells the reader, and keeps the result from being written back.
    static func apply(to resource: Resource, _ level: Demographics.Confidentiality) -> Resource? {
        guard var tree = apply(to: .object(resource.tree), level).object, tree != resource.tree
        else { return resource }
        var meta = tree["meta"]?.object ?? JSONObject()
        let tag: JSONValue = [
            "system": "http://terminology.hl7.org/CodeSystem/v3-ObservationValue",
            "code": "SUBSETTED",
        ]
        meta["tag"] = .array((meta["tag"]?.array ?? []) + [tag])
        tree.set("meta", to: .object(meta), after: "id")
        var record = resource.record
        (record.value, record.checksum) = (JSONValue.object(tree).serialized(), nil)
        return Resource(record, position: resource.position)
    }
}
