import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Logging
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

/// Downloads while other clients write between any two chunks.
@Suite struct ExportConsistencyTests {
    private static let count = 40

    private static func observation(_ number: Int, _ status: String) -> String {
        "Observation/o\(number) 'status':'\(status)','code':{'text':'x'},'subject':{'reference':'Patient/p'}"
    }

    /// Runs `test` with a second server on the same store, which calls `beforeRead` with the number
    /// of each read.
    private static func withSecondServer(
        _ fhir: FHIRClient, beforeRead: @escaping @Sendable (Int) async throws -> Void,
        _ test: @Sendable (FHIRClient) async throws -> Void
    ) async throws {
        let client = DirectClient(
            InterruptedService(fhir.service, beforeRead), settings: fhir.settings)
        try await test(FHIRClient(client: client, service: fhir.service))
    }

    /// With `changesMax` 10, the index is given up in the middle of the file.
    @Test(arguments: [
        ("$export?", 1_000), ("$export?_since=2020-01-01T00:00:00Z&", 1_000),
        ("Patient/$export?patient=Patient/p&", 1_000), ("Patient/$export?patient=Patient/p&", 10),
    ])
    func aFileHasEachResourceOfItsRevisionOnce(path: String, changesMax: Int) async throws {
        var settings = FHIRServerSettings()
        settings.validation = .off
        settings.limits.exportChunkWorkMax = 90
        settings.limits.search.changesMax = changesMax
        try await withFHIR(settings) { fhir in
            try await fhir.index()
            try await fhir.store("Patient/p")
            for number in 0..<Self.count { try await fhir.store(Self.observation(number, "final")) }
            let status = try await fhir.kickOff(path + "_type=Observation")
            let file = try #require(try await fhir.fileURLs(status).first)
            let reads = Atomic(0)
            let churn: @Sendable (Int) async throws -> Void = { read in
                reads.store(read, ordering: .relaxed)
                _ = try await fhir.delete("Observation/o\(read * 7 % Self.count)")
                try await fhir.store(Self.observation(read * 11 % (Self.count + 5), "amended"))
            }
            try await Self.withSecondServer(fhir, beforeRead: churn) { second in
                let lines = try await second.download(file)
                #expect(
                    lines.compactMap { $0["id"]?.string }.sorted()
                        == (0..<Self.count).map { "o\($0)" }.sorted())
                #expect(lines.allSatisfy { $0["status"] == "final" })
            }
            let chunks = reads.load(ordering: .relaxed)
            #expect(chunks > 8)
        }
    }

    @Test(arguments: [
        "$export?", "$export?_since=2020-01-01T00:00:00Z&", "Patient/$export?patient=Patient/p&",
    ])
    func aDownloadResumesAtEachCheckpoint(path: String) async throws {
        try await withIndexedFHIR({ $0.limits.exportChunkWorkMax = 90 }) { fhir in
            try await fhir.store("Patient/p")
            for number in 0..<Self.count { try await fhir.store(Self.observation(number, "final")) }
            let files = try await fhir.fileURLs(fhir.kickOff(path + "_type=Observation,Patient"))
            var (kept, after, cuts) = ([JSONValue](), "", 0)
            while cuts < 2 * Self.count {
                let lines = try await fhir.download(files[0] + after, prefer: "checkpoints")
                kept += lines.prefix { $0["checkpoint"] == nil }
                guard let checkpoint = lines.compactMap({ $0["checkpoint"]?.string }).first else {
                    break
                }
                (after, cuts) = ("&_after=" + checkpoint, cuts + 1)
                _ = try await fhir.delete("Observation/o\(cuts * 7 % Self.count)")
                try await fhir.store(Self.observation(cuts * 11 % (Self.count + 5), "amended"))
            }
            #expect(cuts > 5 && kept.allSatisfy { $0["status"] == "final" })
            #expect(
                kept.compactMap { $0["id"]?.string }.sorted()
                    == (0..<Self.count).map { "o\($0)" }.sorted())
            #expect(try await fhir.get(files[1] + after).status == 400)
            #expect(try await fhir.get(files[0] + after.dropLast(4)).status == 400)
        }
    }

    @Test func exportsHoldTheirHistoryUntilTheyEnd() async throws {
        try await withFHIR { fhir in
            var jobs: [String] = []
            for status in ["final", "amended"] {
                try await fhir.store(Self.observation(0, status))
                jobs.append(try await fhir.kickOff("$export?_since=2020"))
            }
            try await fhir.store(Self.observation(0, "cancelled") + "\nPatient/a\nPatient/b")
            try fhir.service.apply(.retention(.set(.revisions(1), erasesHistory: true)), nil)
            #expect(
                try await fhir.get("$export?_since=2020", FHIRClient.respondAsync).status == 410)
            for (job, status) in zip(jobs, ["final", "amended"]) {
                #expect(try await fhir.lines(job).map { $0["status"]?.string } == [status])
                #expect(try await fhir.delete(job).status == 202)
            }
            #expect(try fhir.service.reader().retentionStatus().holds.isEmpty)
        }
    }

    @Test(arguments: [false, true])
    func aDownloadFailsIfItsJobOrItsHistoryGoes(isCancelled: Bool) async throws {
        try await withFHIR({ $0.exportChunkWorkMax = 1 }) { fhir in
            for number in 0..<10 { try await fhir.store(Self.observation(number, "final")) }
            let status = try await fhir.kickOff("$export")
            let file = try #require(try await fhir.fileURLs(status).first)
            let end: @Sendable (Int) async throws -> Void = { read in
                guard read == 7 else { return }
                if isCancelled {
                    _ = try await fhir.delete(status)
                } else {
                    try await fhir.store("Patient/a\nPatient/b")
                    try fhir.service.apply(
                        .retention(.set(.revisions(1), erasesHistory: true)), nil)
                    try fhir.service.apply(
                        .retention(.release(name: Array("fhir-export".utf8))), nil)
                }
            }
            try await Self.withSecondServer(fhir, beforeRead: end) { second in
                let lines = try? await second.download(file)
                #expect(lines == nil)
            }
            #expect(fhir.metric("export_failures_total") == (isCancelled ? 0 : 1))
        }
    }
}

private final class InterruptedService: RecordService {
    private let base: TestRecordService
    private let beforeRead: @Sendable (Int) async throws -> Void
    private let reads = Atomic(0)

    init(_ base: TestRecordService, _ beforeRead: @escaping @Sendable (Int) async throws -> Void) {
        self.base = base
        self.beforeRead = beforeRead
    }

    func read<Value: Sendable>(
        linearizable: Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> (Value, bytes: Int)
    ) async throws(RecordServiceError) -> Value {
        do { try await beforeRead(reads.add(1, ordering: .relaxed).newValue) } catch {
            Issue.record(error)
        }
        return try await base.read(linearizable: linearizable, body)
    }

    var status: RecordServiceStatus { base.status }

    func execute(_ txn: TxnRequest) async throws(RecordServiceError) -> AppliedTxn {
        try await base.execute(txn)
    }

    func retain(_ command: RetentionCommand) async throws(RecordServiceError) {
        try await base.retain(command)
    }

    func expunge(_ key: Bytes) async throws(RecordServiceError) -> Int {
        try await base.expunge(key)
    }

    func submit(_ command: DerivedCommand) async throws(RecordServiceError) -> AppliedTxn? {
        try await base.submit(command)
    }

    func record(_ key: Bytes, at revision: Revision?) async throws(RecordServiceError) -> Record? {
        try await base.record(key, at: revision)
    }

    func version(of key: Bytes, modRevision: Revision) async throws(RecordServiceError)
        -> RecordVersion?
    {
        try await base.version(of: key, modRevision: modRevision)
    }

    func history(of key: Bytes, limit: Int, before: Revision?) async throws(RecordServiceError)
        -> [RecordVersion]
    {
        try await base.history(of: key, limit: limit, before: before)
    }

    func range(_ request: RangeRequest) async throws(RecordServiceError) -> RangeResult {
        try await base.range(request)
    }
}
