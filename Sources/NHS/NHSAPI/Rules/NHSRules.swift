import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel

/// The NHS's rules for the database layer. Create them once for a process: they hold its copy of the directory.
package final class NHSRules: ServiceRules {
    package let organisations: any OrganisationSource = Organisations()
    package let terms: ServiceTerms = .nhs
    package let work: [any PartitionWork.Type] = .ofDownloads + [ExceptionRequest.self]
    package let exceptions = ExceptionState()

    package init() {}

    package var summaryPrefix: String { NHSService.summaryPrefix }

    package func isOptedOut(_ number: String, in view: SearchView) throws -> Bool {
        let patient = try view.patientRecords.identity(ofNumber: number)
        let consents = try SummaryConsents(
            of: patient?.numbers ?? [number], heldLinks: patient?.heldLinks ?? [], in: view)
        return (try? consents.permission()) != .ask
    }

    package func repeats(_ held: Protection.Reasons, _ content: JSONObject, as name: ResourceKey)
        -> Bool
    {
        Protection.repeats(held, content, as: name)
    }

    package func objection(toUntrusted transaction: ReplayedTransaction, in db: Database)
        async throws -> String?
    {
        try await UntrustedCheck(db: db).objection(to: transaction)
    }

    package func isBlock(_ record: Record) -> Bool { Self.block(in: record) != nil }

    package func reserving(_ archived: [(block: Record, isTrusted: Bool)], in stored: [Record])
        -> [PutRequest]
    {
        let issued: [(block: NumberBlock, isTrusted: Bool)] = archived.compactMap {
            record, isTrusted in
            Self.block(in: record).map { ($0, isTrusted) }
        }
        let blocks: [NumberBlock] = stored.compactMap(Self.block)
        return NumberBlock.merging(issued, into: blocks).filter { !blocks.contains($0) }.map {
            PutRequest(
                key: ReplayedRecords.blockPrefix + $0.name.utf8, value: $0.stored.serialized())
        }
    }

    private static func block(in record: Record) -> NumberBlock? {
        (try? JSONParser.parse(record.value)).flatMap(NumberBlock.init(stored:))
    }
}
