import FHIRCore
import JSON
import RecordModel

/// The resources of a FHIR document: a Composition, all that it refers to, and what those refer to in turn.
package struct DocumentContents {
    /// The Composition comes first.
    package private(set) var resources: [Resource]
    /// The Composition's own references whose targets are missing, hidden or on another server.
    package private(set) var unresolved: [String] = []

    package init(of composition: Resource, in view: SearchView) throws {
        resources = [composition]
        let patients = try view.patientRecords.owners(of: composition)
        var (followed, included): (Set<String>, Set<VersionPosition>) = ([], [composition.position])
        var (next, bytes) = (0, 0)
        while next < resources.count {
            let isRequired = next == 0
            var references = Self.references(in: .object(resources[next].tree))
            // The subject may be named only by NHS number.
            if isRequired, let subject = composition.tree["subject"], subject["reference"] == nil {
                references += try view.patientRecords.patients(named: subject).sorted().map {
                    "Patient/\($0)"
                }
            }
            for reference in references
            where followed.insert(reference).inserted {
                guard let local = view.localReference(reference),
                    let target = try view.resolve(.reference(local), among: [], versioned: true)
                        .first
                else {
                    if isRequired { unresolved.append(reference) }
                    continue
                }
                // Only the author may bring another patient's record into a document.
                guard
                    try isRequired || view.patientRecords.isOwnOrUnfiled(target, of: patients),
                    included.insert(target.position).inserted
                else { continue }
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
