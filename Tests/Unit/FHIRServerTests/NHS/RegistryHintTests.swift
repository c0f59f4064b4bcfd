import FHIRDatabase
import FHIRSearch
import FHIRServer
import Synchronization
import Testing

/// The runs of a view, and the lookups in PDS's base, when that is another one.
@Suite struct RegistryHintTests {
    private static let number: String = "9000000009"

    private final class Runs: Sendable {
        let count = Atomic<Int>(0)
    }

    private static func database(_ bases: TestBases) -> Database {
        let (store, settings) = bases.replicas[0]
        return Database(records: store, settings: settings.database, for: .server(.service))
    }

    /// - Returns: how often the view has run.
    private static func runs(in db: Database, hinting hint: String?, asks: Bool = true)
        async throws -> Int
    {
        let runs = Runs()
        try await db.withView(hints: ReadHints(patient: hint)) { (view: SearchView) -> Void in
            runs.count.add(1, ordering: .relaxed)
            if asks { _ = try view.patientRecords.identity(ofNumber: Self.number) }
        }
        return runs.count.load(ordering: .relaxed)
    }

    @Test func aHintedViewRunsOnce() async throws {
        try await withServices(.separate) { _, _, bases in
            let db: Database = Self.database(bases)
            let hinted: Int = try await Self.runs(in: db, hinting: Self.number)
            let plain: Int = try await Self.runs(in: db, hinting: nil)
            #expect(hinted == 1 && plain == 2)
        }
    }

    @Test func aPatientIsRememberedOnlyWhileARequestReads() async throws {
        try await withServices(.separate) { admin, _, bases in
            let (db, reads) = (Self.database(bases), RequestReads())
            let before: Int = admin.service.readRounds
            let context = FHIRContext { $0.reads = reads }
            try await context.run {
                _ = try await Self.runs(in: db, hinting: Self.number)
                let later: Int = try await Self.runs(in: db, hinting: nil)
                _ = try await db.identity(of: Self.number)
                #expect(later == 1 && admin.service.readRounds - before == 1)
                reads.end()
                _ = try await db.identity(of: Self.number)
                _ = try await Self.runs(in: db, hinting: Self.number)
                #expect(admin.service.readRounds - before == 3)
            }
        }
    }

    @Test func aFailedHintFailsOnlyAViewThatAsks() async throws {
        try await withServices(.separate) { _, _, bases in
            let db: Database = Self.database(bases)
            bases.isPDSLost.withLock { $0 = true }
            let unaffected: Int = try await Self.runs(in: db, hinting: Self.number, asks: false)
            #expect(unaffected == 1)
            await #expect(throws: FHIRFailure.self) {
                _ = try await Self.runs(in: db, hinting: Self.number)
            }
        }
    }
}
