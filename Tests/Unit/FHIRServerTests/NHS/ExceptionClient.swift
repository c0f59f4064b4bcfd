import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import NHSAPI
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

extension TestBases {
    /// Runs a new keeper of exceptions on each partition of each base, until none has work.
    func settleExceptions(_ fhir: FHIRClient) async throws {
        let groups = replicas + (name == "fhir" ? [] : fhir.replicas)
        var keepers = groups.map {
            ExceptionKeeper(records: $0, settings: $1.database, saveInterval: .zero)
        }
        func unindexed() throws -> Set<String> {
            let keys = try groups.flatMap {
                try $0.0.reader().unindexedKeys(prefix: ExceptionKey.prefix, limit: .max)
            }
            return Set(keys.map { String(decoding: $0, as: UTF8.self) })
        }
        let planted = try unindexed()
        var busy: [String] = []
        for _ in 0..<200 {
            busy = []
            let before: [Int] = groups.map(\.0.executed)
            for index in keepers.indices {
                let next = try await keepers[index].step()
                if case .wait = next {} else { busy.append("keeper \(index) wants to \(next)") }
            }
            for (index, group) in groups.enumerated() where group.0.executed != before[index] {
                let reader = try group.0.reader()
                let last = try reader.changeLog(
                    in: .first(of: reader.revision) ..< .first(of: reader.revision.next),
                    descending: false
                ).next()
                let key = String(decoding: last?.key ?? [], as: UTF8.self)
                busy.append("group \(index) wrote \(key)")
            }
            // Each would cost a step of the indexer, and leave a tombstone that searches step over.
            #expect(try unindexed().subtracting(planted) == [])
            if busy.isEmpty { return }
        }
        Issue.record("the keepers of exceptions never wait: \(busy)")
    }
}

extension FHIRClient {
    /// Sets how far the lists of exceptions are ahead of the wall clock. Messages still get the wall clock's time.
    func exceptionClock(advancedBy offset: Duration) {
        (settings.database.rules as! NHSRules).exceptions.clockOffset.store(
            offset.components.seconds * 1_000, ordering: .relaxed)
    }
}

extension PrescriptionClient {
    private static let mount = "\(FHIRClient.origin)/prescription-exceptions"

    private func member(of code: String) -> FHIRClient {
        admin.with(
            "spine/eps.\(code.hasPrefix("F") ? "dispenser" : "prescriber"):\(code) \(rights)")
    }

    /// - Parameter more: further parameters, each after `&`.
    func exceptionPage(_ organisation: String, _ more: String = "", as caller: FHIRClient? = nil)
        async throws -> FHIRReply
    {
        try await (caller ?? member(of: organisation)).get(
            "\(Self.mount)/exceptions?organisation=\(organisation)\(more)")
    }

    /// The first page, as sorted lines `SERIAL kind cause`.
    func exceptions(_ organisation: String = "Y99999", _ more: String = "") async throws -> [String]
    {
        let reply = try await exceptionPage(organisation, more)
        try #require(reply.status == 200, "\(reply.issue)")
        return reply.body.items("exceptions").map { entry in
            let serial: Int = Int(entry["prescriptionId"]?.string?.prefix(6) ?? "") ?? 0
            return
                "\(serial - 100_000) \(entry["kind"]?.string ?? "") \(entry["cause"]?.string ?? "")"
        }.sorted()
    }

    func acknowledge(
        _ serial: Int, _ kind: String, for organisation: String = "Y99999",
        as caller: FHIRClient? = nil
    ) async throws -> FHIRReply {
        let body: JSONValue = [
            "prescriptionId": .string(Self.id(serial).text), "kind": .string(kind),
            "organisation": .string(organisation),
        ]
        return try await (caller ?? member(of: organisation)).send(
            .post, "\(Self.mount)/acknowledge", ["Content-Type": "application/json"],
            bytes: body.serialized())
    }
}
