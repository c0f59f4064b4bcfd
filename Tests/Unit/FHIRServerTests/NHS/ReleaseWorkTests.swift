import AccessModel
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import JSON
import NHSRecords
import Synchronization
import Testing

#if DEBUG
    /// Counts the parses, linearizable reads and commits of a release by ID.
    @Suite struct ReleaseWorkTests {
        private final class Parsed: Sendable {
            let documents = Mutex<[JSONValue]>([])
        }

        @Test(arguments: ServiceLayout.allCases, [(false, true), (false, false), (true, false)])
        func aReleaseParsesEachDocumentOnce(
            layout: ServiceLayout, variant: (isAudited: Bool, isClaimLocal: Bool)
        ) async throws {
            let (isAudited, isClaimLocal) = variant
            try await withServices(layout) { admin, gatekeeper, bases in
                // The worst case: the Task's claim is in another partition. The first, which also serves the lease on
                // the definitions, has neither. The member has replicas of the odd ones.
                let (eps, parts) = (PrescriptionClient(admin: admin), PartitionLayout(count: 4))
                let number = (9_992_000_000...).lazy.map { "\($0)" }.first {
                    NHSNumber.isValid($0) && parts.home(of: $0) == (isClaimLocal ? 2 : 3)
                }!
                let serial = (1...).first {
                    parts.home(of: PrescriptionClient.id($0).taskID) == (isClaimLocal ? 3 : 2)
                }!
                try await eps.register(number)
                try await eps.order(serial, for: number)
                gatekeeper.state.withLock { ($0.audits, $0.events) = (isAudited, []) }
                func counts() -> [Int] {
                    [
                        bases.stores.suffix(3).map(\.readRounds).reduce(0, +),
                        layout == .shared ? 0 : admin.service.readRounds,
                        bases.stores.map(\.executed).reduce(0, +),
                    ]
                }
                let (before, parsed) = (counts(), Parsed())
                let reply = try await ParseObserver.$current.withValue({ json in
                    parsed.documents.withLock { $0.append(json) }
                }) {
                    try await eps.send("release", serial)
                }
                #expect(reply.status == 200)
                let work = zip(counts(), before).map { $0 - $1 }
                // In a partitioned base, one view after the commit looks up the Patients for both audit entries.
                let reads = layout != .partitioned || isClaimLocal ? 1 : isAudited ? 3 : 2
                #expect(work == [reads, layout == .shared ? 0 : 1, 1])
                if isAudited {
                    let events: [FHIRAuditEvent] = gatekeeper.state.withLock { $0.events }
                    let uses: [RecordUse] = events.flatMap { Array($0.uses.values) }
                    #expect(events.count == 2)
                    #expect(events.allSatisfy { $0.patients.contains(number) })
                    #expect(uses.allSatisfy { $0.patients.contains(number) })
                }

                let documents = parsed.documents.withLock { $0 }.filter {
                    $0 != reply.body && $0["resourceType"] != nil
                }
                let types = documents.compactMap { $0["resourceType"]?.string }.sorted()
                // Only a partitioned base's audit entry reads the Task's new version back.
                #expect(
                    types.filter { $0 != "Patient" } == ["Bundle", "Parameters", "Task"]
                        + (isAudited && layout == .partitioned ? ["Task"] : []))
                // An identity needs only the Patient's index.
                #expect(types.count { $0 == "Patient" } <= (layout == .shared ? 0 : 1))
                #expect(Set(documents.map { $0.serialized() }).count == documents.count)
            }
        }
    }
#endif
