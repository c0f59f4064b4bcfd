import JSON
import RecordModel

/// Removes the elements that could locate a restricted person. Every API uses it, each with its own `Profile`.
package enum Redaction {
    /// Redacts a whole response: the people in it, and the other elements that the profile hides.
    package static func apply(
        to json: JSONValue, _ level: Demographics.Confidentiality, as profile: Profile = .standard
    ) -> JSONValue {
        guard level != .unrestricted else { return json }
        var json: JSONValue = json
        if !profile.hiddenElements.isEmpty { json = removing(profile.hiddenElements, from: json) }
        json = people(in: json, level, as: profile)
        guard var object = json.object else { return json }
        if let label = profile.label { object["meta"] = ["security": [label]] }
        for (type, path) in profile.hiddenInEntries {
            guard let entries = object["entry"]?.array else { break }
            object["entry"] = .array(
                entries.map { entry in
                    type == nil || entry["resource"]?["resourceType"]?.string == type
                        ? removing(path: ["resource"] + path[...], from: entry) : entry
                })
        }
        return .object(object)
    }

    /// Redacts the resource if it describes a person, and every person that it holds.
    package static func people(
        in json: JSONValue, _ level: Demographics.Confidentiality, as profile: Profile
    ) -> JSONValue {
        guard level != .unrestricted else { return json }
        if let items = json.array {
            return .array(items.map { people(in: $0, level, as: profile) })
        }
        guard var object = json.object else { return json }
        if Filing.personTypes.contains(object["resourceType"]?.string ?? "") {
            return .object(person(object, level, as: profile))
        }
        for name in Filing.nesting {
            if let inner = object[name] { object[name] = people(in: inner, level, as: profile) }
        }
        // A narrative is made from the contained resources too.
        if object["contained"] != json["contained"] { object["text"] = nil }
        return .object(object)
    }

    /// Treats the object as a person, whatever its type.
    package static func person(
        _ person: JSONObject, _ level: Demographics.Confidentiality, as profile: Profile
    ) -> JSONObject {
        guard level != .unrestricted else { return person }
        let kept: Set<String> =
            level == .restricted ? profile.ofRestricted : profile.ofVeryRestricted
        var redacted = JSONObject(person.members.filter { kept.contains($0.name) })
        if level > .restricted {
            for member in profile.placeholders.members { redacted[member.name] = member.value }
        } else if !kept.contains("extension") {
            let extensions: [JSONValue] = (person["extension"]?.array ?? []).filter {
                unlocatedExtensions.contains($0["url"]?.string ?? "")
            }
            if !extensions.isEmpty { redacted["extension"] = .array(extensions) }
        }
        return redacted
    }

    /// The tag `SUBSETTED` tells the reader, and keeps the result from being written back.
    package static func apply(to resource: Resource, _ level: Demographics.Confidentiality)
        -> Resource?
    {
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

    /// The extensions that say nothing about where a patient is.
    private static let unlocatedExtensions: [String] = [
        "DeathNotificationStatus", "NHSCommunication", "ContactPreference",
    ].map { "https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-" + $0 }

    private static func removing(_ names: Set<String>, from json: JSONValue) -> JSONValue {
        guard let object = json.object else { return json }
        let members: [JSONObject.Member] = object.members.compactMap { member in
            guard !names.contains(member.name) else { return nil }
            guard let items = member.value.array else {
                return JSONObject.Member(member.name, removing(names, from: member.value))
            }
            // An extension may refer to a practitioner or an organisation.
            let kept: [JSONValue] = items.filter { $0["valueReference"] == nil }
                .map { removing(names, from: $0) }
            return kept.isEmpty ? nil : JSONObject.Member(member.name, .array(kept))
        }
        return .object(JSONObject(members))
    }

    private static func removing(path: ArraySlice<String>, from json: JSONValue) -> JSONValue {
        guard var object = json.object, let name = path.first, let inner = object[name] else {
            return json
        }
        object[name] = path.count == 1 ? nil : removing(path: path.dropFirst(), from: inner)
        return .object(object)
    }
}
