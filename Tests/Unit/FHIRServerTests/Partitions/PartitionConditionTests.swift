import FHIRDatabase
import FHIRServer
import JSON
import RecordModel
import Testing

@Suite struct PartitionConditionTests {
    @Test func aConditionIsEnforcedInAnyPartition() async throws {
        try await withPartitions { admin, parts in
            let (here, there, unused) = (
                parts.id("a", in: 1), parts.id("b", in: 2), parts.id("c", in: 3)
            )
            try await admin.store("Patient/\(there)")
            let db = Database(records: admin.service, settings: parts.settings.database)
            func commit(ifAbsent key: String, isObserved: Bool = false) async -> String {
                do {
                    var writes = WriteSet(resources: [
                        try KeptResource(patient(), type: "Patient", id: here, method: .put)
                    ])
                    let compares = Precondition.absent.compares(Array(key.utf8))
                    if isObserved { writes.observed = compares } else { writes.compares = compares }
                    let rules = SubscriptionRules(countMax: 0, countPerCallerMax: 0) { _, _ in }
                    return try await db.commit(writes, base: "", subscriptions: rules).succeeded
                        ? "written" : "failed"
                } catch {
                    return "\(error.status)"
                }
            }
            #expect(await commit(ifAbsent: "Patient/\(unused)") == "written")
            #expect(await commit(ifAbsent: "Patient/\(there)") == "failed")
            #expect(await commit(ifAbsent: "Patient/\(there)", isObserved: true) == "failed")
            #expect(await commit(ifAbsent: "Basic/\(unused)") == "written")
            try await admin.store("Basic/\(unused)")
            #expect(await commit(ifAbsent: "Basic/\(unused)") == "failed")
        }
    }
}
