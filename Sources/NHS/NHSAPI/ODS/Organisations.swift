import FHIRDatabase
import FHIRSearch
import FHIRValidation
import JSON
import NHSRecords
import Primitives
import RecordModel
import Synchronization
import Threading

/// The directory of organisations on one member, for the FHIR layer's reports, warnings and metrics.
final class Organisations: OrganisationSource {
    /// For one resource, so that they fit into a header.
    private static let warningsMax = 5

    let cache = DirectoryCache()
    private let replica = Mutex((directory: OrganisationDirectory(), revisions: [Revision]()))

    var keyPrefix: Bytes { OrganisationList.keyPrefix }

    func names(from reader: DirectoryReader) async -> any OrganisationNames {
        await reader.forReport()
    }

    /// For PDS's Patients and the NRL's pointers. Loads and corrections need old codes, so nothing is refused.
    func warnings(
        about resources: [KeptResource], of owners: [RecordOwner], from reader: DirectoryReader
    ) async -> [[String]] {
        let uses: [[OrganisationUse]] = resources.map { Self.uses(in: $0, of: owners) }
        guard await !reader.findings(of: uses.flatMap { $0 }).isEmpty else { return [] }
        return zip(resources, uses).map { resource, own in
            let texts: [String] = reader.unconfirmedFindings(of: own).prefix(Self.warningsMax).map(
                \.text)
            // The writer of a patch may have no right to read the stored codes.
            guard resource.isEdit, !texts.isEmpty else { return texts }
            return [
                "The directory of organisations does not confirm all of the resource's ODS codes"
            ]
        }
    }

    private static func uses(in resource: KeptResource, of owners: [RecordOwner])
        -> [OrganisationUse]
    {
        if resource.type == "Patient", owners.contains(NHSService.pds),
            NHSNumber.isValid(resource.id)
        {
            return OrganisationUse.all(inPatient: .object(resource.tree), replacing: nil)
        }
        guard resource.type == "DocumentReference", owners.contains(NHSService.nrl),
            let pointer = Pointer(stored: .object(resource.tree))
        else { return [] }
        return OrganisationUse.all(in: pointer)
    }

    func replicaHolds(_ records: [Record]) {
        let revisions: [Revision] = records.map(\.modRevision)
        guard replica.withLock({ $0.revisions != revisions }) else { return }
        let directory = DirectoryCopy(records).directory
        replica.withLock { $0 = (directory, revisions) }
    }

    /// A list is `empty` on a member without a replica of the directory.
    var metric: MetricLine {
        let directory = replica.withLock { $0.directory }
        var states = directory.lists.mapValues { $0.state(at: wallClockMicroseconds()) }
        for kind in directory.damaged { states[kind] = "damaged" }
        return MetricLine(
            name: "spine_ods_list_state", help: "1 for the state of each list of organisations.",
            type: "gauge",
            samples: Organisation.Kind.allCases.map {
                ("list=\"\($0.rawValue)\",state=\"\(states[$0] ?? "empty")\"", "1")
            })
    }
}

extension OrganisationDirectory: OrganisationNames {
    package func name(of code: String) -> String? { self[code]?.name }

    package func display(ofAudited organisation: String) -> String? {
        Self.naming(organisation, with: name)
    }
}
