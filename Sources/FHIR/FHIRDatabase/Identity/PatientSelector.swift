import FHIRCore
import FHIRSearch
import FHIRValidation
import RecordModel

/// Names one Patient of a merge. All its parts must agree.
package struct PatientSelector: Sendable {
    /// `source` or `target`.
    let role: String
    package var id: String?
    /// The versionId that the Patient must have.
    package var version: String?
    package var identifiers: [(system: String, value: String)] = []

    package init(role: String) { self.role = role }

    /// - Throws: `brokenRule` unless the identifiers select exactly one.
    func resolve(in view: SearchView) throws -> String {
        var ids: Set<String>? = id.map { [$0] }
        for (system, value) in identifiers {
            let token = [system, value].map(Self.escaped).joined(separator: "|")
            let hits =
                try view.criterion("identifier", token, of: "Patient").map {
                    try view.findAll("Patient", [$0])
                } ?? []
            var found = Set(hits.compactMap { ResourceKey($0.key)?.id })
            if system == NHSNumber.system, NHSNumber.isValid(value),
                try view.resource(KeptResource.key("Patient", value)) != nil
            {
                found.insert(value)
            }
            ids = ids?.intersection(found) ?? found
        }
        guard let only = ids?.first else {
            throw FHIRFailure(
                .brokenRule, .notFound, "No Patient matches all the parameters for the \(role)")
        }
        guard ids?.count == 1 else {
            throw FHIRFailure(
                .brokenRule, .multipleMatches,
                "Several Patients have the identifiers of the \(role). Name one in \(role)-patient")
        }
        return only
    }

    private static func escaped(_ text: String) -> String {
        text.unicodeScalars.map { #"\|,$"#.unicodeScalars.contains($0) ? "\\\($0)" : "\($0)" }
            .joined()
    }
}
