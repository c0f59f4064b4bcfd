import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import RecordModel

/// One round of a nominated download, on which all its attempts agree (docs/formats/fhir-records.md).
struct DownloadPlan: Sendable {
    var time: Int64
    var candidates: [(id: PrescriptionID, version: String)] = []
    /// To be reported, unless they have been repaired since.
    var failed: [PrescriptionID] = []

    /// The plan that an attempt has stored, or else a new one.
    ///
    /// A plan without candidates is only a short-lived note. The first note decides whether the round
    /// has a receipt, so that no attempt releases what another has left out of an empty response.
    static func agreed(
        under receipt: Receipt, in store: ResourceStore, _ makePlan: () async throws -> DownloadPlan
    ) async throws -> DownloadPlan {
        try await store.transact { () -> DownloadPlan? in
            if let stored = try await store.read({ try receipt.content(in: $0) })?.members {
                return try DownloadPlan(stored, receipt)
            }
            let plan = try await makePlan()
            let own: JSONValue = plan.candidates.isEmpty ? plan.json : [:]
            let note = own.with("digest", .string(receipt.digest)).serialized()
            let earlier = try await store.notes(
                named: receipt.name, adding: note, onlyIfFirst: true)
            let first = try receipt.members(of: earlier.first ?? note)
            if first["time"] != nil { return try DownloadPlan(first, receipt) }
            var changes = ResourceStore.Changes()
            receipt.add(to: &changes, plan.json)
            return try await store.commit(changes) == nil ? nil : plan
        }
    }

    private var json: JSONValue {
        let tasks: [JSONValue] = candidates.map {
            ["id": .string($0.id.text), "version": .string($0.version)]
        }
        let members: JSONValue = ["time": .string("\(time)"), "tasks": .array(tasks)]
        return members.with(
            "failed", failed.isEmpty ? nil : .array(failed.map { .string($0.text) }))
    }
}

extension DownloadPlan {
    private init(_ stored: JSONValue, _ receipt: Receipt) throws {
        func id(_ text: JSONValue?) throws -> PrescriptionID {
            guard let id = text?.string.flatMap(PrescriptionID.init) else { throw receipt.damaged }
            return id
        }
        guard let time = stored["time"]?.string.flatMap({ Int64($0) }),
            let tasks = stored["tasks"]?.array
        else { throw receipt.damaged }
        self.init(time: time, failed: try stored.items("failed").map(id))
        candidates = try tasks.map { task in
            guard let version = task["version"]?.string else { throw receipt.damaged }
            return (try id(task["id"]), version)
        }
    }
}
