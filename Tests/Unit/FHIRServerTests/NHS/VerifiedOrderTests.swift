import FHIRDatabase
import FHIRSearch
import FHIRServer
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Testing

@testable import NHSAPI
@testable import NHSStore

/// The APIs accept every signature, and the keeper's authority has made none of them. A prescription therefore gets the
/// cause `signature` exactly if a review verifies it.
private struct DistrustfulKeeper: Sendable {
    let eps: PrescriptionClient
    let bases: TestBases

    static func run(_ test: @Sendable (DistrustfulKeeper) async throws -> Void) async throws {
        var trust = EPSSettings(isSandbox: true)
        trust.authorities = try LifeSigner.shared.get().authorities
        let settings: EPSSettings = trust
        try await withServices(.shared, { $0.database.serviceSettings = settings }) {
            admin, _, bases in
            guard bases.replicas.count == 1 else { return }
            // A sweep verifies every order, so the first one must end, and midnight must not start another.
            let isLate: Bool = Int(ResourceStore.now / 1_000_000) % 86_400 > 85_000
            admin.exceptionClock(advancedBy: .seconds(isLate ? 1_500 : 0))
            let eps = PrescriptionClient(admin: admin)
            try await eps.register()
            for message in ["nominated", "release", "notification", "claim"] {
                try await eps.send(message, 99)
            }
            try await bases.settleExceptions(admin)
            try await test(DistrustfulKeeper(eps: eps, bases: bases))
        }
    }

    /// The stored causes once the keeper has followed the message. A list would verify the signature itself.
    func causes(after message: String) async throws -> Set<String> {
        try await eps.send(message, 1)
        try await bases.settleExceptions(eps.admin)
        return try storedCauses()
    }

    /// The same after a review that is told which version of the Task has been verified.
    func causes(afterReviewKnowing version: Revision) async throws -> Set<String> {
        let replica: (TestRecordService, FHIRServerSettings) = bases.replicas[0]
        let db = Database(records: replica.0, settings: replica.1.database, for: .server(.service))
        let writer: ExceptionWriter = try await ExceptionWriter(ResourceStore(background: db))
        let id: PrescriptionID = PrescriptionClient.id(1)
        try await writer.update([id], verified: [id: version])
        return try storedCauses()
    }

    func taskVersion() throws -> Revision {
        let key: Bytes = StoredPrescription.key(PrescriptionClient.id(1))
        return try bases.stores[0].reader().record(key)?.modRevision ?? Revision.none
    }

    private func storedCauses() throws -> Set<String> {
        let id: PrescriptionID = PrescriptionClient.id(1)
        guard let record = try bases.stores[0].reader().record(ExceptionKey.record(id)) else {
            return []
        }
        let stored: ExceptionRecord? = ExceptionRecord(id, value: record.value)
        let entries: [ExceptionRecord.Entry] = stored?.entries ?? []
        return Set(entries.map { $0.cause.rawValue })
    }
}

/// The keeper of exceptions relies on a request's check of the signature only for the version that the request wrote.
@Suite struct VerifiedOrderTests {
    private static let order: String =
        "nominated{'entry/1/resource/dispenseRequest/performer':null}"

    @Test func onlyAnOrdinaryOrderOrReleaseSavesTheVerification() async throws {
        try await DistrustfulKeeper.run { keeper in
            let ordered: Set<String> = try await keeper.causes(after: Self.order)
            #expect(ordered == ["no-nomination"])
            let released: Set<String> = try await keeper.causes(after: "release")
            #expect(released.isEmpty)
            let cancelled: Set<String> = try await keeper.causes(after: "cancellation")
            #expect(cancelled == ["cancelled", "signature"])
        }
    }

    @Test func aLaterVersionOrAnEarlierExceptionIsVerifiedAgain() async throws {
        try await DistrustfulKeeper.run { keeper in
            _ = try await keeper.causes(after: Self.order)
            let version: Revision = try keeper.taskVersion()
            let same: Set<String> = try await keeper.causes(afterReviewKnowing: version)
            #expect(same == ["no-nomination"])
            let earlier = Revision(version.rawValue - 1)
            let later: Set<String> = try await keeper.causes(afterReviewKnowing: earlier)
            #expect(later == ["signature"])
            let listed: Set<String> = try await keeper.causes(afterReviewKnowing: version)
            #expect(listed == ["signature"])
            let released: Set<String> = try await keeper.causes(after: "release")
            #expect(released == ["signature"])
        }
    }
}
