import FHIRCore
import JSON
import RecordModel

/// The resources of a FHIR document: a Composition, all that it refers to, and what those refer to in turn.
package struct DocumentContents {
    /// The Composition comes first.
    package private(set) var resources: [Resource]
    /// The Composition's own references whose targets are missing, hidden or on another server.
    package private(set) var unresolved: [String] = []
    /// The indexes of the resources that name others which are left out. The cause is not kept: it could reveal a hidden one.
    package private(set) var incomplete: Set<Int> = []
    /// The indexes of the other patients' clinical resources that the Composition names.
    package private(set) var foreign: Set<Int> = []

    /// The elements whose targets are clinical content. An author or performer is often named only by an identifier.
    private static let contentElements: Set = [
        "entry", "item", "result", "hasMember", "medicationReference",
    ]

    package init(of composition: Resource, in view: SearchView) throws {
        resources = [composition]
        let patients = try view.patientRecords.linked(
            to: view.patientRecords.owners(of: composition))
        var (followed, included): (Set<String>, Set<VersionPosition>) = ([], [composition.position])
        var (next, bytes) = (0, 0)
        while next < resources.count {
            let isRequired = next == 0
            var references = Self.references(in: .object(resources[next].tree))
            if Self.hasLogicalContent(.object(resources[next].tree)) { incomplete.insert(next) }
            // The subject may be named only by NHS number.
            var holders: [String] = []
            if isRequired, let subject = composition.tree["subject"], subject["reference"] == nil {
                holders = try view.patientRecords.patients(named: subject).sorted().map {
                    "Patient/\($0)"
                }
                if holders.isEmpty { incomplete.insert(next) }
                references += holders
            }
            for reference in references
            where followed.insert(reference).inserted {
                guard let local = view.localReference(reference),
                    let target = try view.resolve(.reference(local), among: [], versioned: true)
                        .first
                else {
                    if isRequired {
                        unresolved.append(holders.contains(reference) ? "its subject" : reference)
                    }
                    incomplete.insert(next)
                    continue
                }
                // Only the author may bring another patient's record into a document.
                let isOwn = try view.patientRecords.isOwnOrUnfiled(target, of: patients)
                guard isRequired || isOwn else {
                    incomplete.insert(next)
                    continue
                }
                guard included.insert(target.position).inserted else { continue }
                if !isOwn, !patients.isEmpty,
                    !["Patient", "RelatedPerson"].contains(target.key.type)
                {
                    foreign.insert(resources.count)
                }
                resources.append(target)
                bytes += target.record.value.count
                guard resources.count <= view.limits.includesMax,
                    bytes <= view.limits.includedBytesMax
                else {
                    throw SearchError(
                        .tooCostly,
                        "A document may have \(view.limits.includesMax) resources and \(view.limits.includedBytesMax) bytes"
                    )
                }
            }
            next += 1
        }
    }

    /// Whether it names content by only an identifier or a display.
    private static func hasLogicalContent(_ json: JSONValue, named name: String = "") -> Bool {
        if let values = json.array { return values.contains { hasLogicalContent($0, named: name) } }
        guard let object = json.object, object["resourceType"] != "Bundle" else { return false }
        if contentElements.contains(name), object["reference"] == nil,
            (object["identifier"] ?? object["display"]) != nil
        {
            return true
        }
        return object.members.contains { hasLogicalContent($0.value, named: $0.name) }
    }

    /// Without those to contained resources, within a Bundle, and to earlier documents.
    private static func references(in json: JSONValue) -> [String] {
        if let values = json.array { return values.flatMap(references(in:)) }
        guard let object = json.object, object["resourceType"] != "Bundle" else { return [] }
        return object.members.flatMap { member -> [String] in
            if member.name == "reference", let text = member.value.string {
                // That of an Expression or a DetectedIssue is a URI.
                let isURI = object["language"] != nil || object["resourceType"] != nil
                return isURI || text.hasPrefix("#") ? [] : [text]
            }
            return member.name == "relatesTo" ? [] : references(in: member.value)
        }
    }
}
