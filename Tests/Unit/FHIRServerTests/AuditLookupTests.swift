import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel
import Testing

@testable import FHIRSearch

/// The audit log's search for patients agrees with plain definitions of it.
@Suite struct AuditLookupTests {
    private static let names: [String] = [
        "identifier", "reference", "resourceType", "id", "contained", "type",
    ]

    private func value(depth: Int, _ chance: inout SeededGenerator) -> JSONValue {
        let padding = String(repeating: "P", count: Int.random(in: 1...17, using: &chance))
        let texts: [String] = [
            "Patient", "Patient", "Patient/ben",
            "http://a.example/\(padding.lowercased())/Patient/c",
            "https://a.example/\(padding)/Patient/di|2", "http://a.example/Patient/", "ada",
        ]
        switch Int.random(in: 0..<(depth == 0 ? 3 : 7), using: &chance) {
        case 0, 1: return .string(texts.randomElement(using: &chance) ?? "")
        case 2: return ["system": .string(NHSNumber.system), "value": "9990000026"]
        case 3: return .array([value(depth: depth - 1, &chance), value(depth: 0, &chance)])
        default:
            var object = JSONObject()
            for name in Self.names.shuffled(using: &chance).prefix(3) {
                object[name] = value(depth: depth - 1, &chance)
            }
            return .object(object)
        }
    }

    /// Examines every value in full.
    private func mentions(in json: JSONValue, name: String) -> [String] {
        if let text = json.string {
            switch ReferenceTarget(String(text.prefix { $0 != "|" })) {
            case .relative("Patient", let id, _), .absolute(_, "Patient", let id, _): return [id]
            default: return []
            }
        }
        guard let object = json.object else {
            return (json.array ?? []).flatMap { mentions(in: $0, name: name) }
        }
        var found: [String] = object.members.flatMap { mentions(in: $0.value, name: $0.name) }
        if object["resourceType"]?.string == "Patient" {
            found += PatientMentions.numbers(of: object)
            if name != "contained", let id = object["id"]?.string, ResourceID.isValid(id) {
                found.append(id)
            }
        } else if let number = PatientMentions.number(ofReference: json) {
            found.append(number)
        }
        return found
    }

    @Test func noMentionIsSkipped() {
        var chance = SeededGenerator(seed: 1)
        for _ in 0..<2_000 {
            let json: JSONValue = value(depth: 3, &chance)
            let found = PatientMentions(in: JSONObject(["resourceType": "Basic", "link": json]))
            let expected: Set<String> = Set(mentions(in: json, name: "link"))
            #expect(found.ids.union(found.numbers) == expected, "\(json)")
        }
    }

    @Test func onlyTheStoredVersionStandsForAReferrer() async throws {
        try await withFHIR { fhir in
            guard fhir.partitions == nil else { return }
            try await fhir.store(
                """
                Binary/a 'contentType':'text/plain'
                Basic/b 'subject':{'reference':'Binary/a'}
                """)
            try await fhir.index()
            let view = try SearchView(fhir.service.reader())
            defer { withExtendedLifetime(view) {} }
            let (key, records) = (Bytes("Binary/a".utf8), view.patientRecords)
            let stored: Resource = try #require(
                try records.referrers(of: key, anyBase: true)?.first)
            let (own, revision) = (Filing(stored.tree), stored.record.modRevision)
            for noted: Revision in [revision, Revision(revision.rawValue - 1)] {
                var referrers = AuditedReferrers()
                referrers.noteStored(own, key: stored.record.key, at: noted)
                let found: [Filing] = try referrers.contents(linkingTo: key, in: records)
                let (trees, isOwn): ([JSONObject], Bool) = (found.map(\.tree), found.first === own)
                #expect(trees == [stored.tree] && isOwn == (noted == revision))
                // The referrer that is remembered does not link to this one.
                let others: [Filing] = try referrers.contents(
                    linkingTo: Bytes("Binary/c".utf8), in: records)
                #expect(others.isEmpty)
            }
        }
    }
}
