import FHIRSchema
import FHIRSearch
import JSON

/// How the target stores a version of the source (docs/operations/migrate.md).
enum MigratedForm {
    private static let url: JSONValue = "urn:spine:migration"

    /// - Parameter version: the target's id of the version that a link names; nil makes it a link to the resource.
    static func resource(
        _ source: JSONValue, _ label: VersionLabel, _ state: MigrationState,
        version: (ResourceAddress) -> String?
    ) -> JSONValue {
        var parts: [JSONValue] = []
        let storable = UnresolvedReferences(in: AttachmentGaps.withoutMarkers(source)).resource
        var resource = ResourceAddress.rewrite(storable) { link in
            guard state.isLocal(link) else { return link.text }
            if link.version != nil {
                if let id = version(link) { return "\(link.name)/_history/\(id)\(link.fragment)" }
                parts.append(part("link", link.text))
            }
            return link.name + link.fragment
        }
        if resource["resourceType"] == "Subscription" {
            if let status = resource["status"]?.string { parts.append(part("status", status)) }
            // A source of our own kind hides the credentials.
            resource = withHeaders(resource.setting("status", to: "off")) {
                $0.hasSuffix("********") ? nil : $0
            }
        }
        if inactiveParameter(source) != nil {
            parts.append(part("status", "active"))
            resource = resource.setting("status", to: "draft")
        }
        var meta = resource["meta"]?.object ?? JSONObject()
        // With this `versionId` and an origin, the replaced version's labels are not inherited. With `lastUpdated`, the origin would be dropped.
        meta["versionId"] = "0"
        meta["lastUpdated"] = nil
        meta["extension"] = .array((meta["extension"]?.array ?? []) + [origin(label, parts)])
        return resource.setting("meta", to: .object(meta))
    }

    /// Why the target stores an active SearchParameter as a draft; nil if it does not.
    static func inactiveParameter(_ resource: JSONValue) -> (MigrationReport.Finding, String)? {
        guard resource["resourceType"] == "SearchParameter", resource["status"] == "active",
            let problem = Parameter.problem(withDefinition: resource)
        else { return nil }
        let origin = String(resource["derivedFrom"]?.string?.prefix { $0 != "|" } ?? "")
        guard let standard = Schema.r4.searchParameter(url: origin),
            standard.code == resource["code"]?.string,
            standard.kind.rawValue == resource["type"]?.string,
            (resource["base"]?.strings ?? []).allSatisfy({
                standard.bases.contains($0) || standard.bases.contains("Resource")
            }),
            !(resource["extension"]?.array ?? []).contains(where: {
                $0["url"]?.string?.hasSuffix("sp-unique") == true
            })
        else {
            return (.deviation, "it is a draft in the target, which cannot apply it: \(problem)")
        }
        return (.remark, "it is a draft in the target, where R4's own parameter has its code")
    }

    /// Without the parts that a server sets or hides.
    static func comparable(_ sent: JSONValue) -> JSONValue {
        let numbered: JSONObject? = sent.object.flatMap(ContainedPatients.init)?.numbered
        let resource = AttachmentGaps.withoutMarkers(numbered.map(JSONValue.object) ?? sent)
        // A read adds these notices, and a history does not.
        let tags: [JSONValue] = (resource["meta"]?["tag"]?.array ?? []).filter {
            $0["system"]?.string != RecoveryHold.tagSystem
        }
        let meta = resource["meta"]?.setting("versionId", to: nil).setting("lastUpdated", to: nil)
            .setting("tag", to: tags.isEmpty ? nil : .array(tags))
        return withHeaders(resource.setting("meta", to: meta)) { String($0.prefix { $0 != ":" }) }
            .sorted
    }

    /// The values of one part of a stored version's origin. The origins of earlier migrations come before it.
    static func recorded(_ name: String, in resource: JSONValue?) -> [String] {
        let origin = resource?["meta"]?["extension"]?.array?.last { $0["url"] == url }
        return (origin?["extension"]?.array ?? []).filter { $0["url"]?.string == name }
            .compactMap { $0["valueString"]?.string }
    }

    static func label(in resource: JSONValue) -> VersionLabel {
        VersionLabel(
            id: recorded("versionId", in: resource).first ?? "",
            time: recorded("lastUpdated", in: resource).first ?? "")
    }

    static func noteID(_ row: VersionRow) throws -> String {
        try "migration-" + JSONValue.string(row.key).derivedID()
    }

    /// Records a deletion or a skipped version. A literal reference to its resource might not resolve.
    static func note(_ row: VersionRow, now: String) throws -> JSONValue {
        let activity: JSONValue = row.isDeletion ? "deleted" : "skipped"
        var note = JSONObject(["resourceType": "Provenance", "id": .string(try noteID(row))])
        if !row.label.isEmpty { note["extension"] = [origin(row.label, [])] }
        note["target"] = [["identifier": ["system": url, "value": .string(row.name)]]]
        note["recorded"] = .string(now)
        note["activity"] = ["coding": [["system": url, "code": activity]]]
        note["agent"] = [["who": ["display": "spinectl fhir migrate"]]]
        return .object(note)
    }

    private static func origin(_ label: VersionLabel, _ more: [JSONValue]) -> JSONValue {
        let parts = [part("versionId", label.id), part("lastUpdated", label.time)]
        return ["url": url, "extension": .array(parts.filter { $0["valueString"] != "" } + more)]
    }

    private static func part(_ name: String, _ value: String) -> JSONValue {
        ["url": .string(name), "valueString": .string(value)]
    }

    private static func withHeaders(_ resource: JSONValue, _ change: (String) -> String?)
        -> JSONValue
    {
        guard resource["resourceType"] == "Subscription", let channel = resource["channel"],
            let headers = channel["header"]?.strings.compactMap(change)
        else { return resource }
        return resource.setting(
            "channel",
            to: channel.setting("header", to: headers.isEmpty ? nil : JSONValue(strings: headers)))
    }
}
